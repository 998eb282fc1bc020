//! Plans a migration of a running quorum from Kafka's controllers to Quorate, or back: the steps, and what could go wrong.

mod directory_checks;
mod kafka_checks;
mod kafka_values;
mod metadata_checks;
mod quorum_checks;
mod settings;
mod steps;

pub use directory_checks::{Directory, DirectoryIdentity};
pub use metadata_checks::ReadMetadata;
pub use steps::Step;

use crate::findings::Findings;
use crate::findings::Severity::{Note, Refusal, Warning};
use crate::quorum::list;
use crate::{ObservedQuorum, Program};
use quorate_base::NodeId;
use quorate_config::{Properties, ServerConfig};
use quorate_metadata::Image;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const QUORUM: &str = "the quorum";

/// How the controllers are replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// The other program runs on the same directory, with the same id.
    InPlace,
    /// New voters are added, the old ones removed.
    GrowAndShrink,
}

/// The properties file of a node, with those of its directories that are on this machine.
#[derive(Debug)]
pub struct NodeFile {
    /// As given.
    pub path: PathBuf,
    /// Its `node.id`.
    pub id: NodeId,
    /// Its content.
    pub properties: Properties,
    /// The configuration, if Quorate accepts it.
    pub config: Option<ServerConfig>,
    /// Those of its directories that exist on this machine.
    pub directories: BTreeMap<PathBuf, Directory>,
    /// What a server with this file would warn of when it starts.
    pub risks: Vec<String>,
    /// Why a trial of its key stores and ports has failed on this machine.
    pub failed_trial: Option<String>,
    /// The principal as which it calls the other controllers, if this machine can tell, such as `User:controller`.
    pub user: Option<String>,
    /// Why Kafka cannot read its key stores.
    pub unreadable_for_kafka: Vec<String>,
}

impl NodeFile {
    /// Where other controllers reach the node, if the file names its host.
    fn address(&self) -> Option<String> {
        let config = quorate_config::StorageConfig::from_properties(&self.properties).ok()?;
        let it = config.controller_listener.filter(|it| !it.host.is_empty())?;
        Some(quorate_base::HostPort { host: &it.host, port: it.port }.to_string())
    }

    /// `None` if the file has no valid `node.id`. Does not read the directories yet.
    pub fn new(path: &Path, properties: Properties) -> Option<NodeFile> {
        let id = properties.get("node.id").or_else(|| properties.get("broker.id"))?;
        let id = id.value.parse::<NodeId>().ok()?;
        let config = ServerConfig::from_properties(&properties).ok();
        Some(NodeFile {
            path: path.to_path_buf(),
            id,
            properties,
            config,
            directories: BTreeMap::new(),
            risks: Vec::new(),
            failed_trial: None,
            user: None,
            unreadable_for_kafka: Vec::new(),
        })
    }

    /// The same file for Kafka's controller, which can load the Java classes that Quorate refuses.
    pub fn for_kafka(self) -> NodeFile {
        let config =
            ServerConfig::from_properties(&kafka_checks::without_plugins(&self.properties)).ok();
        NodeFile { config, ..self }
    }

    /// Whether its metadata directory is on this machine, and formatted.
    pub fn is_formatted(&self) -> bool {
        let directory = self.config.as_ref().and_then(|it| self.directories.get(&it.metadata_dir));
        directory.is_some_and(|it| matches!(it.identity, Ok(Some(_))))
    }
}

/// A migration to plan.
pub struct Request<'a> {
    /// The running quorum.
    pub observed: &'a ObservedQuorum,
    /// The files of the nodes to replace, or of the nodes to add.
    pub files: Vec<NodeFile>,
    /// The quorum's metadata.
    pub metadata: ReadMetadata<'a>,
    /// A description of the quorums with this cluster id, if there are several.
    pub several_quorums: Option<String>,
    /// From Quorate to Kafka.
    pub to_kafka: bool,
    /// A quorum of one or two voters may have no leader meanwhile.
    pub accept_outage: bool,
    /// The file that says how to connect, if the commands in the steps need one.
    pub command_config: Option<String>,
}

/// A planned migration.
pub struct Plan {
    /// How the controllers are replaced.
    pub method: Method,
    /// The voters to replace, in order.
    pub old: Vec<NodeId>,
    /// What the operator should know, or must correct first.
    pub findings: Findings,
    /// What the operator does.
    pub steps: Vec<Step>,
}

/// Plans a migration.
pub fn plan(request: Request<'_>) -> Plan {
    let Request {
        observed,
        files,
        metadata,
        several_quorums,
        to_kafka,
        accept_outage,
        command_config,
    } = request;
    let mut findings = Findings::default();
    several_quorums.into_iter().for_each(|it| findings.add(Refusal, QUORUM, it));
    let (of_voters, of_new): (Vec<&NodeFile>, Vec<&NodeFile>) =
        files.iter().partition(|file| observed.voters.contains_key(&file.id));
    let method = if of_new.is_empty() { Method::InPlace } else { Method::GrowAndShrink };
    let old = to_replace(observed, &of_voters, method, to_kafka, &mut findings);
    if method == Method::GrowAndShrink {
        check_growth(observed, &of_new, &old, &of_voters, &mut findings);
    }
    if let ReadMetadata::Complete(image) = &metadata {
        of_new.iter().for_each(|file| check_id(image, file, &mut findings));
    }
    quorum_checks::check(observed, &old, method, to_kafka, accept_outage, &mut findings);
    metadata_checks::check(metadata, to_kafka, &mut findings);
    for (at, file) in files.iter().enumerate() {
        if let Some(other) = files[..at].iter().find(|it| it.id == file.id) {
            let text = format!(
                "{} and {} have the same node.id",
                other.path.display(),
                file.path.display()
            );
            findings.add(Refusal, &format!("node {}", file.id), text);
        }
        check_file(observed, file, to_kafka, &mut findings);
    }
    if to_kafka {
        kafka_checks::check_quorum(observed, &files, (method, &old), &mut findings);
    }
    if files.is_empty() {
        check_running(observed, &old, to_kafka, &mut findings);
    }
    let addresses = observed.controllers.values().map(|it| it.address.clone());
    // The last steps come after the old nodes have stopped.
    let new = of_new.iter().filter(|it| !observed.controllers.contains_key(&it.id));
    let mut bootstrap =
        addresses.chain(new.filter_map(|it| it.address())).collect::<Vec<_>>().join(",");
    if let Some(file) = command_config {
        bootstrap += &format!(" --command-config {file}");
    }
    let commands = steps::Commands { observed, to_kafka, accept_outage, bootstrap };
    let steps = match method {
        Method::InPlace => commands.replace_in_place(&old, &of_voters),
        Method::GrowAndShrink => commands.grow_and_shrink(&old, &of_new),
    };
    Plan { method, old, findings, steps }
}

/// The voters to replace: followers by id, the leader last, because that needs one election less.
fn to_replace(
    observed: &ObservedQuorum,
    of_voters: &[&NodeFile],
    method: Method,
    to_kafka: bool,
    findings: &mut Findings,
) -> Vec<NodeId> {
    let to = if to_kafka { Program::Kafka } else { Program::Quorate };
    let mut all: Vec<NodeId> = observed.voters.keys().copied().collect();
    all.sort_by_key(|id| (*id == observed.leader_id, *id));
    for id in all.iter().filter(|id| observed.program(**id) == to) {
        findings.add(Note, &format!("node {id}"), format!("is run by {} already", to.name()));
    }
    if method == Method::InPlace && !of_voters.is_empty() {
        let is_named = |id: &NodeId| of_voters.iter().any(|file| file.id == *id);
        all.retain(|id| is_named(id) && observed.program(*id) != to);
    } else {
        // A voter whose program is unknown may still need its steps.
        all.retain(|id| observed.program(*id) != to);
    }
    all
}

fn check_growth(
    observed: &ObservedQuorum,
    new: &[&NodeFile],
    old: &[NodeId],
    of_voters: &[&NodeFile],
    findings: &mut Findings,
) {
    if observed.is_static() {
        findings.add(
            Refusal,
            QUORUM,
            format!(
                "it is static (kraft.version 0) and cannot grow; node(s) {} are not in \
                 controller.quorum.voters. Replace in place, or raise kraft.version first: \
                 kafka-features upgrade --feature kraft.version=1",
                list(new.iter().map(|file| &file.id))
            ),
        );
    }
    for file in of_voters {
        let text = format!(
            "{}: is a voter already; give the files of the new nodes only, or of the old only",
            file.path.display()
        );
        findings.add(Refusal, &format!("node {}", file.id), text);
    }
    if new.len() < old.len() {
        let (before, after) =
            (observed.voters.len(), observed.voters.len() + new.len() - old.len());
        let text =
            format!("{} come and {} go: {before} voters become {after}", new.len(), old.len());
        findings.add(Warning, QUORUM, text);
    }
    findings.add(
        Warning,
        QUORUM,
        "brokers that start again look at controller.quorum.bootstrap.servers only: put the new \
         controllers' addresses there, on brokers and controllers, before the last old one goes",
    );
    // Such a node has to stop before its removal, so the others must be a majority.
    let is_too_small = observed.voters.len().min(observed.voters.len() + new.len() - old.len()) < 2;
    for id in old.iter().filter(|id| is_too_small && joins_again(observed, **id)) {
        let text = "controller.quorum.auto.join.enable=true: once removed, it would add itself again, and its stop would end the \
                    quorum. Restart it without that setting first";
        findings.add(Refusal, &format!("node {id}"), text);
    }
}

/// Whether this controller adds itself again as soon as it is removed. Quorate does that only after a restart.
fn joins_again(observed: &ObservedQuorum, id: NodeId) -> bool {
    let setting = observed.info(id).and_then(|it| it.setting("controller.quorum.auto.join.enable"));
    setting.is_some_and(|it| it.eq_ignore_ascii_case("true"))
        && observed.program(id) != Program::Quorate
}

/// A node with both roles may be that broker.
fn check_id(image: &Image, file: &NodeFile, findings: &mut Findings) {
    let is_broker =
        file.properties.get("process.roles").is_some_and(|it| it.value.contains("broker"));
    if !is_broker && image.cluster.broker(file.id).is_some() {
        let text = "a registered broker has the same id, and Kafka's broker exits when a controller with its id leads. Give the \
                    controller an id of its own, or unregister that broker if it is gone for good";
        findings.add(Refusal, &format!("node {}", file.id), text);
    }
}

/// What `plan --to-kafka` says about the settings of one file, without a quorum.
pub fn check_for_kafka(file: &NodeFile) -> Findings {
    let mut findings = Findings::default();
    kafka_checks::check(&file.properties, Some(file), &format!("node {}", file.id), &mut findings);
    findings
}

fn check_file(observed: &ObservedQuorum, file: &NodeFile, to_kafka: bool, findings: &mut Findings) {
    let subject = format!("node {}", file.id);
    match to_kafka {
        true => findings.0.extend(check_for_kafka(file).0),
        false => settings::check(&file.properties, true, &subject, findings),
    }
    if let Some(why) = &file.failed_trial {
        findings.add(Refusal, &subject, format!("Quorate would not start: {why}"));
    }
    file.risks.iter().for_each(|it| findings.add(Warning, &subject, it));
    if let Some(info) = observed.info(file.id).filter(|info| !info.settings.is_empty()) {
        settings::compare_with_running(&file.properties, info, &subject, findings);
    }
    let Some(config) = &file.config else { return };
    check_voters(observed, config, &subject, findings);
    directory_checks::check(config, file, observed, &subject, findings);
}

/// A static quorum's voters are in every file, and must be the same everywhere.
fn check_voters(
    observed: &ObservedQuorum,
    config: &ServerConfig,
    subject: &str,
    findings: &mut Findings,
) {
    if !observed.is_static() {
        return;
    }
    let mut named: Vec<NodeId> = config.static_voters.iter().map(|voter| voter.id).collect();
    named.sort_unstable();
    let known: Vec<NodeId> = observed.voters.keys().copied().collect();
    if named != known {
        findings.add(
            Refusal,
            subject,
            format!(
                "controller.quorum.voters names {named:?}, but the running quorum's voters are \
                 {known:?}: with two different voter lists, two leaders are possible"
            ),
        );
    }
}

/// Without files, the settings that the running nodes report are checked.
fn check_running(
    observed: &ObservedQuorum,
    old: &[NodeId],
    to_kafka: bool,
    findings: &mut Findings,
) {
    for id in old {
        let subject = format!("node {id}");
        let name = format!("{subject} as it runs");
        let reported = observed.info(*id).and_then(|info| settings::as_properties(info, &name));
        let Some(reported) = reported else { continue };
        match to_kafka {
            true => kafka_checks::check(&reported, None, &subject, findings),
            false => settings::check(&reported, false, &subject, findings),
        }
        findings.add(
            Note,
            &subject,
            "only the settings that the running node reports were checked, without secrets. Pass --config to check its file and directory too",
        );
    }
}

#[cfg(test)]
#[test]
fn voter_with_an_unknown_program_is_not_done() {
    let observed = crate::quorum::tests::quorum(&[(NodeId(1), Some(0))]);
    let old = to_replace(&observed, &[], Method::InPlace, true, &mut Findings::default());
    assert_eq!(old, [NodeId(1)]);
}

#[cfg(test)]
#[test]
fn voter_that_would_join_again_stops_before_its_removal() {
    use crate::quorum::{Controller, ControllerInfo, Setting};
    let joins =
        Setting { value: Some("true".into()), in_file: true, default: None, file_value: None };
    let info = ControllerInfo {
        program: Program::Kafka,
        supported: BTreeMap::new(),
        settings: [("controller.quorum.auto.join.enable".to_owned(), joins)].into(),
    };
    let new =
        NodeFile::new(Path::new("new"), Properties::parse(b"node.id=9", "new").unwrap()).unwrap();
    for count in 1..=3 {
        let voters = Vec::from_iter((1..=count).map(|id| (NodeId(id), Some(0))));
        let mut observed = crate::quorum::tests::quorum(&voters);
        observed
            .controllers
            .insert(NodeId(1), Controller { address: "n1:9093".into(), info: Ok(info.clone()) });
        let mut findings = Findings::default();
        check_growth(&observed, &[&new], &[NodeId(1)], &[], &mut findings);
        assert_eq!(findings.text().contains("without that setting"), count == 1);
        let commands = steps::Commands {
            observed: &observed,
            to_kafka: false,
            accept_outage: false,
            bootstrap: String::new(),
        };
        let steps = commands.grow_and_shrink(&[NodeId(1)], &[&new]);
        assert_eq!(steps.last().unwrap().text, "remove node 1 from the voters");
    }
}
