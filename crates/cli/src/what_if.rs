//! `quorate what-if`: the decisions that a change would lead to, on a copy of the metadata.

mod state;

use crate::args::{Parsed, bootstrap, command_config, flag, option};
use crate::assumptions::Assumptions;
use crate::failure::Failure;
use clap::{ArgGroup, Command};
use quorate_base::NodeId;
use quorate_controller::ControllerConfig;
use quorate_metadata::Image;
use quorate_ops::StopController;
use quorate_ops::stop_node::brokers_min_insync_replicas;
use quorate_ops::what_if::{
    Decommission, Fence, InvalidQuestion, Memory, TopicPartition, Upgrade, decommission, fence,
    memory, unchecked_address, upgrade,
};
use quorate_ops::zookeeper::notices::check_copied;
use quorate_protocol::features::Feature;
use quorate_protocol::releases::BECOMES_DYNAMIC;
use serde_json::{Value, json};
use state::State;

/// Describes the command line.
pub fn command() -> Command {
    Command::new("what-if")
        .about("Simulate a change before it is made")
        .long_about("Simulates a change on a copy of the metadata and prints the result. The cluster is not changed.")
        .args([
            option("stop", "ID,...", "These nodes stop: brokers, a controller, or a node that is both"),
            option("fence", "ID,...", "These brokers stop, one after another"),
            option("upgrade", "RELEASE", "metadata.version and the features that go with it are raised (4.4, 4.1-IV1)"),
            option("decommission", "ID,...", "These brokers leave permanently; also rack=NAME"),
            option("stop-controller", "ID", "This controller stops; needs a running quorum"),
            option("partitions", "N", "For a cluster with N partitions, estimate a controller's memory; needs no cluster"),
            bootstrap(),
            option("dir", "DIR", "A controller's log directory, running or not, or a backup").conflicts_with("bootstrap"),
            option(
                "config",
                "FILE",
                "Properties of a broker or controller, for min.insync.replicas and unclean.leader.election.enable",
            )
            .short('c'),
            command_config(),
            flag(
                "json",
                "Print JSON, for programs. With --decommission it has the reassignments in the form that \
                 kafka-reassign-partitions takes",
            ),
            flag("list", "Name every partition, not only the first ten of a kind"),
        ])
        .group(ArgGroup::new("question").args(QUESTIONS).required(true))
        .after_help("Exit codes: 0 no obstacle found, 1 an obstacle, or it failed, 2 wrong usage")
}

const QUESTIONS: [&str; 6] =
    ["stop", "fence", "upgrade", "decommission", "stop-controller", "partitions"];

/// The number of partitions that are named for each kind, unless the user requests all.
const NAMED: usize = 10;

/// Runs `quorate what-if`.
pub fn run(parsed: &Parsed) -> Result<(), Failure> {
    // Clap lets through exactly one.
    let question = QUESTIONS.into_iter().find(|it| parsed.has(it)).unwrap_or_default();
    let value = parsed.value(question).unwrap_or_default();
    if question == "partitions" {
        return estimate_memory(parsed, value);
    }
    if matches!(question, "upgrade" | "stop-controller") {
        parsed.refuse(&["list"], "with this question: no partitions are listed")?;
    }
    if parsed.has("dir") {
        parsed.refuse(&["command-config"], "with --dir: no connection is made")?;
    }
    let mut assumed = Assumptions::of_file(parsed.value("config"))?;
    let state = State::load(parsed)?;
    let stops_brokers = match question {
        "upgrade" => false,
        "decommission" => true,
        _ => state.with_other_halves(&ids(value)?).iter().any(|id| state.is_broker(*id)),
    };
    // Before the copy from ZooKeeper, a broker may not be registered yet.
    if stops_brokers
        || (question != "upgrade" && !ids(value)?.iter().all(|id| state.is_controller(*id)))
    {
        check_copied(&state.image).map_err(Failure::failed)?;
    }
    let mut notes = Vec::new();
    if stops_brokers {
        notes.extend(assumed.complete(&state.image, &state.brokers, || {
            state.quorum.as_ref().and_then(brokers_min_insync_replicas)
        }));
        notes.extend(assumed.complete_elections(&state.image, || state.quorum.as_ref()));
        notes.extend(state.doubts());
    }
    let config = assumed.config.clone();
    let limit = if parsed.has("list") { usize::MAX } else { NAMED };
    let answer = match question {
        "stop" => Answer::of_stop(&state, &config, &ids(value)?, limit)?,
        "fence" => Answer::of_fence(&fence(&state.image, &config, &ids(value)?)?, limit),
        "upgrade" => try_upgrade(&state, &assumed, value, &mut notes)?,
        "decommission" => {
            let plan = decommission(&state.image, value)?;
            let mut answer = Answer::of_decommission(&plan, limit);
            // A moved replica costs nobody a leader, but the brokers leave before the last one has moved.
            answer.add_fence(&state.image, &config, &plan.brokers)?;
            state.add_leaving_voters(&mut answer, &plan.brokers);
            answer
        }
        _ => {
            let all = ids(value)?;
            let [id] = all.as_slice() else {
                return Err(Failure::usage("--stop-controller takes one id"));
            };
            state.check_controller(*id)?;
            match stops_brokers {
                false => state.answer_for_controller(*id)?,
                true => Answer::of_stop(&state, &config, &all, limit)?.with_controller_at_top(),
            }
        }
    };
    let at = state.at;
    if parsed.has("json") {
        let mut out = answer.json;
        out["as_of"] = json!({ "offset": at.offset, "epoch": at.epoch });
        out["nothing_against_it"] = json!(answer.fine);
        out["notes"] = json!(notes);
        outln!("{out:#}");
    } else {
        let notes = String::from_iter(notes.iter().map(|it| format!("note: {it}\n")));
        outln!("as of {at}\n{}{notes}", answer.text);
    }
    match answer.fine {
        true => Ok(()),
        false => Err(Failure { message: String::new(), exit_code: 1 }),
    }
}

fn try_upgrade(
    state: &State,
    assumed: &Assumptions,
    release: &str,
    notes: &mut Vec<String>,
) -> Result<Answer, Failure> {
    let mut result = upgrade(&state.image, &assumed.config, &state.voting(), release)?;
    if result.makes_dynamic {
        match state.ask_leader(&result) {
            Some(Ok(())) => result.silent_voters.clear(),
            Some(Err(why)) => result.refusal = Some(why),
            None => notes.push("the leader was not asked whether all voters have reported to it. That needs --bootstrap, and the permission to alter the cluster".to_owned()),
        }
    }
    let mut harm =
        state.quorum.as_ref().filter(|_| result.makes_dynamic).and_then(unchecked_address);
    if matches!(result.changes.get(Feature::EligibleLeaderReplicas.name()), Some((0, _))) {
        match assumed.check_one_value(
            &state.image,
            &state.brokers,
            state.leaders_min_insync_replicas(),
        ) {
            Ok(note) => notes.extend(note),
            Err(why) => harm = Some(why),
        }
    }
    notes.extend(result.downgrade_command().map(|it| format!("this is the answer for `{it}`. The controller may refuse --release-version, which also sets kraft.version")));
    Ok(Answer::of_upgrade(&result, harm))
}

fn estimate_memory(parsed: &Parsed, partitions: &str) -> Result<(), Failure> {
    parsed.refuse(&["list", "dir", "config"], "with --partitions: no metadata is read")?;
    let count = partitions.replace([',', '_'], "").parse();
    let count =
        count.map_err(|_| Failure::usage(format!("--partitions: {partitions} is not a number")))?;
    let Memory { idle_mib, planned_mib } = memory(count);
    if parsed.has("json") {
        outln!("{:#}", json!({ "idle_mib": idle_mib, "planned_mib": planned_mib }));
    } else {
        outln!(
            "With {count} partitions of three replicas, an idle controller uses about {idle_mib} MiB. Give it {planned_mib} MiB, for \
             large changes and snapshots. This is an estimate from measurements with up to two million partitions."
        );
    }
    Ok(())
}

impl From<InvalidQuestion> for Failure {
    fn from(error: InvalidQuestion) -> Failure {
        Failure::usage(error.to_string())
    }
}

fn ids(list: &str) -> Result<Vec<NodeId>, Failure> {
    let parse = |text: &str| {
        let id = text.trim().parse::<NodeId>().ok();
        id.ok_or_else(|| Failure::usage(format!("{text} is not a node id: a number from 0")))
    };
    let mut ids = list.split(',').map(parse).collect::<Result<Vec<_>, _>>()?;
    let mut seen = std::collections::BTreeSet::new();
    ids.retain(|id| seen.insert(*id));
    Ok(ids)
}

/// The result to print.
struct Answer {
    fine: bool,
    text: String,
    json: Value,
}

impl Answer {
    fn of_fence(it: &Fence, limit: usize) -> Answer {
        let mut text = String::new();
        let mut line = |what: String| {
            text.push_str(&what);
            text.push('\n');
        };
        line(format!(
            "brokers fenced: {:?}{}",
            it.fenced,
            match it.already_fenced.as_slice() {
                [] => String::new(),
                already => format!("; fenced already: {already:?}"),
            }
        ));
        for (what, partitions) in [
            ("offline: no leader is left", &it.offline),
            ("led by a replica out of sync: records may be lost", &it.unclean),
            ("below min.insync.replicas: acks=all is refused", &it.under_min_isr),
            ("at min.insync.replicas: the next loss refuses acks=all", &it.at_min_isr),
            ("get another leader", &it.leaders_moved),
        ] {
            line(format!("{:>8} partition(s) {what}{}", partitions.len(), some(partitions, limit)));
        }
        line(format!("{:>8} partition(s) lose a member of the ISR", it.isr_shrinks));
        line(format!(
            "{:>8} were below min.insync.replicas, {} offline before",
            it.under_min_isr_before, it.offline_before
        ));
        line(format!("{:>8} records would be written", it.records));
        line("leaders by broker, before and after:".to_owned());
        for (id, (before, after)) in &it.leaders {
            line(format!("{id:>8}: {before} -> {after}"));
        }
        Answer { fine: !it.has_impact(), text, json: fence_json(it) }
    }

    /// Each node's role decides which checks apply.
    fn of_stop(
        state: &State,
        config: &ControllerConfig,
        ids: &[NodeId],
        limit: usize,
    ) -> Result<Answer, Failure> {
        let (named, ids) = (ids.len(), state.with_other_halves(ids));
        let (controllers, brokers) = (
            ids.iter().copied().filter(|id| state.is_controller(*id)).collect::<Vec<_>>(),
            ids.iter().copied().filter(|id| state.is_broker(*id)).collect::<Vec<_>>(),
        );
        if let Some(unknown) =
            ids.iter().find(|id| !controllers.contains(id) && !brokers.contains(id))
        {
            return Err(InvalidQuestion(state.unknown(*unknown)).into());
        }
        let mut answer = Answer { fine: true, text: String::new(), json: json!({}) };
        if let Some(added @ [_, ..]) = ids.get(named..) {
            answer.text += &format!("{added:?} stop too: a combined node stops as a whole\n");
            answer.json["stop_too"] = json!(added);
        }
        if !brokers.is_empty() {
            let of_brokers = Answer::of_fence(&fence(&state.image, config, &brokers)?, limit);
            answer.fine &= of_brokers.fine;
            answer.text += &format!("as brokers: {brokers:?}\n{}", of_brokers.text);
            answer.json["brokers"] = of_brokers.json;
        }
        match controllers.as_slice() {
            [] => {}
            [id] => {
                let of_controller = state.answer_for_controller(*id)?;
                answer.fine &= of_controller.fine;
                answer.text += &format!("as a controller: {}", of_controller.text);
                answer.json["controller"] = of_controller.json;
            }
            several => {
                return Err(Failure::usage(format!(
                    "{several:?} are controllers: stop one at a time, and ask again before the next"
                )));
            }
        }
        let is_left_out =
            |id| !ids.contains(&id) && (state.is_broker(id) || state.is_controller(id));
        for (broker, controller) in
            ids.iter().filter_map(|id| quorate_ops::combined_node(*id, is_left_out))
        {
            answer.text += &format!(
                "note: if broker {broker} and controller {controller} are a combined node, both stop: --stop {broker},{controller}\n"
            );
        }
        Ok(answer)
    }

    /// The JSON of `--stop-controller` has the same fields for each kind of node.
    fn with_controller_at_top(mut self) -> Answer {
        for (name, value) in self.json["controller"].as_object().cloned().unwrap_or_default() {
            self.json[name] = value;
        }
        self
    }

    fn of_upgrade(it: &Upgrade, harm: Option<String>) -> Answer {
        let (now, then) = &it.metadata_version;
        let mut text = format!("metadata.version {now} -> {then}\n");
        for (feature, (before, after)) in &it.changes {
            text += &format!("  {feature}: {before} -> {after}\n");
        }
        if it.changes.is_empty() {
            text += "nothing changes: these levels are finalized already\n";
        }
        for blocker in &it.blockers {
            let (min, max) = blocker.supports;
            let (node, feature, level) = (&blocker.node, &blocker.feature, blocker.level);
            text += &match (min, max) {
                (0, 0) => {
                    format!("BLOCKED by {node}: it does not know {feature}; {level} is needed\n")
                }
                _ => format!(
                    "BLOCKED by {node}: it supports {feature} {min} to {max}, not {level}\n"
                ),
            };
        }
        for id in &it.unregistered_voters {
            text += &format!("BLOCKED by voter {id}: it has not registered, start it\n");
        }
        if it.offline_partitions > 0 {
            text += &format!(
                "BLOCKED by {} partition(s) without a leader: they could need a forced election afterwards. Start their brokers first\n",
                it.offline_partitions
            );
        }
        for id in &it.silent_voters {
            text += &format!("BLOCKED by voter {id}: kraft.version needs all voters, start it\n");
        }
        if it.makes_dynamic {
            text += &format!("{BECOMES_DYNAMIC}\n");
        }
        if let Some(refusal) = &it.refusal {
            text += &format!("the controller would refuse: {refusal}\n");
        }
        if it.one_way {
            text += "afterwards there is no way back: metadata is written that older levels cannot hold\n";
        }
        if let Some(why) = &harm {
            text += &format!("DO NOT UPGRADE YET: {why}\n");
        }
        let fine = it.is_possible() && harm.is_none();
        if fine {
            text += "no obstacle found\n";
        }
        let json = json!({
            "obstacle": harm,
            "metadata_version": { "from": now, "to": then },
            "changes": it.changes.iter().map(|(feature, (from, to))| json!({
                "feature": feature, "from": from, "to": to,
            })).collect::<Vec<_>>(),
            "blockers": it.blockers.iter().map(|it| json!({
                "node": it.node, "feature": it.feature, "level": it.level,
                "supports": { "min": it.supports.0, "max": it.supports.1 },
            })).collect::<Vec<_>>(),
            "unregistered_voters": it.unregistered_voters,
            "refusal": it.refusal,
            "offline_partitions": it.offline_partitions,
            "silent_voters": it.silent_voters,
            "one_way": it.one_way || it.makes_dynamic,
        });
        Answer { fine, text, json }
    }

    fn of_decommission(it: &Decommission, limit: usize) -> Answer {
        let mut text = format!("brokers that go: {:?}\n", it.brokers);
        text += &format!("{:>8} partition(s) to move\n", it.moves.len());
        for (id, count) in &it.incoming {
            text += &format!("{:>8} replica(s) come to broker {id}\n", count);
        }
        for (id, count) in &it.leaders {
            text += &format!("{:>8} partition(s) are led by broker {id}\n", count);
        }
        let fewer_racks: Vec<TopicPartition> =
            it.moves.iter().filter(|it| it.loses_a_rack).map(|it| it.partition.clone()).collect();
        for (what, partitions) in [
            ("are then in fewer racks", &fewer_racks),
            ("are in sync only there: move them before those brokers stop", &it.only_in_sync_there),
            ("are being reassigned already: wait for that", &it.being_reassigned),
        ] {
            text += &format!(
                "{:>8} partition(s) {what}{}\n",
                partitions.len(),
                some(partitions, limit)
            );
        }
        if !it.offline.is_empty() {
            let (count, names) = (it.offline.len(), some(&it.offline, limit));
            text += &format!(
                "BLOCKED: {count} partition(s) cannot move until they have a leader{names}\n"
            );
        }
        for blocked in it.unplaceable.iter().take(limit) {
            text += &format!(
                "BLOCKED: {} has {} replicas, and {} broker(s) are left for them\n",
                blocked.partition, blocked.replication_factor, blocked.brokers_left
            );
        }
        if it.unplaceable.len() > limit {
            text += &format!("BLOCKED: {} partitions in all\n", it.unplaceable.len());
        }
        let json = json!({
            "brokers": it.brokers,
            "unplaceable": it.unplaceable.iter().map(|it| json!({
                "partition": it.partition.to_string(),
                "replication_factor": it.replication_factor,
                "brokers_left": it.brokers_left,
            })).collect::<Vec<_>>(),
            "only_in_sync_there": names(&it.only_in_sync_there),
            "offline": names(&it.offline),
            "being_reassigned": names(&it.being_reassigned),
            "fewer_racks": names(&fewer_racks),
            "incoming": it.incoming,
            "leaders": it.leaders,
            "reassignment": {
                "version": 1,
                "partitions": it.moves.iter().map(|it| json!({
                    "topic": it.partition.topic,
                    "partition": it.partition.partition,
                    "replicas": it.to,
                })).collect::<Vec<_>>(),
            },
        });
        Answer { fine: it.is_possible(), text, json }
    }

    fn add_fence(
        &mut self,
        image: &Image,
        config: &ControllerConfig,
        brokers: &[NodeId],
    ) -> Result<(), Failure> {
        let registered = brokers.iter().copied().filter(|id| image.cluster.broker(*id).is_some());
        let stopped = fence(image, config, &Vec::from_iter(registered))?;
        self.json["if_stopped_now"] = fence_json(&stopped);
        self.text += &format!(
            "if they stopped now instead: {} partition(s) offline, {} below min.insync.replicas, {} unclean election(s)\n",
            stopped.offline.len(),
            stopped.under_min_isr.len(),
            stopped.unclean.len()
        );
        Ok(())
    }

    fn of_controller(it: &StopController) -> Answer {
        let mut text = match (it.is_observer, it.is_leader) {
            (true, _) => format!("{} has no vote: the quorum does not notice\n", it.id),
            (_, true) => {
                format!("{} leads: it hands over to another voter when told to stop\n", it.id)
            }
            _ => format!("{} is a follower\n", it.id),
        };
        text += &format!(
            "{} voters, {} are a majority; without it {:?} keep up{}\n",
            it.voters,
            it.majority,
            it.caught_up,
            match it.behind.as_slice() {
                [] => String::new(),
                behind => format!(", {behind:?} are behind"),
            }
        );
        text += &match (it.keeps_majority(), it.spare()) {
            (true, spare) => format!("the quorum keeps working and can lose {spare} more voter(s)\n"),
            (false, _) => {
                "THE QUORUM LOSES ITS MAJORITY: metadata cannot change, and partitions cannot get a new \
                 leader\n".to_owned()
            }
        };
        let json = json!({
            "controller": it.id,
            "is_leader": it.is_leader,
            "is_observer": it.is_observer,
            "voters": it.voters,
            "majority": it.majority,
            "caught_up": it.caught_up,
            "behind": it.behind,
            "goes_on": it.keeps_majority(),
            "failures_tolerated": it.spare(),
        });
        Answer { fine: it.keeps_majority(), text, json }
    }
}

fn fence_json(it: &Fence) -> Value {
    json!({
        "fenced": it.fenced,
        "already_fenced": it.already_fenced,
        "offline": names(&it.offline),
        "unclean": names(&it.unclean),
        "under_min_isr": names(&it.under_min_isr),
        "at_min_isr": names(&it.at_min_isr),
        "leaders_moved": names(&it.leaders_moved),
        "isr_shrinks": it.isr_shrinks,
        "under_min_isr_before": it.under_min_isr_before,
        "offline_before": it.offline_before,
        "records": it.records,
        "leaders": it.leaders.iter().map(|(id, (before, after))| json!({
            "broker": id, "before": before, "after": after,
        })).collect::<Vec<_>>(),
    })
}

fn names(partitions: &[TopicPartition]) -> Vec<String> {
    partitions.iter().map(TopicPartition::to_string).collect()
}

fn some(partitions: &[TopicPartition], limit: usize) -> String {
    if partitions.is_empty() {
        return String::new();
    }
    let shown: Vec<String> = partitions.iter().take(limit).map(TopicPartition::to_string).collect();
    let more = if partitions.len() > limit { ", ..." } else { "" };
    format!(": {}{more}", shown.join(", "))
}
