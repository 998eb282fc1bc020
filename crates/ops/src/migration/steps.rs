//! What an operator does, in order, with the commands.

use super::NodeFile;
use crate::ObservedQuorum;
use quorate_base::NodeId;
use serde_json::{Value, json};

/// One thing to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// The node that it is about.
    pub node: NodeId,
    /// A description for people.
    pub text: String,
    /// What to type, if it is a command of Quorate or Kafka.
    pub command: Option<String>,
}

impl Step {
    fn new(node: NodeId, text: &str, command: Option<String>) -> Step {
        Step { node, text: text.to_owned(), command }
    }

    /// The step as JSON.
    pub fn json(&self) -> Value {
        json!({"node": self.node, "text": self.text, "command": self.command})
    }
}

/// What all commands need.
pub(super) struct Commands<'a> {
    pub observed: &'a ObservedQuorum,
    pub to_kafka: bool,
    pub accept_outage: bool,
    /// `host:port,...`, and the option that says how to connect.
    pub bootstrap: String,
}

impl Commands<'_> {
    pub fn replace_in_place(&self, old: &[NodeId], files: &[&NodeFile]) -> Vec<Step> {
        let replace = |id: &NodeId| {
            let file = files.iter().find(|file| file.id == *id);
            let file = file.map_or(format!("FILE-OF-{id}"), |file| file.path.display().to_string());
            [self.ask(*id), stop(*id), self.start(*id, &file), self.await_node(*id)]
        };
        old.iter().flat_map(replace).collect()
    }

    pub fn grow_and_shrink(&self, old: &[NodeId], new: &[&NodeFile]) -> Vec<Step> {
        let mut steps = Vec::new();
        let (mut old, mut voters) = (old.iter(), self.observed.voters.len());
        for file in new {
            let (id, path) = (file.id, file.path.display().to_string());
            if !file.is_formatted() {
                let command = if self.to_kafka { "kafka-storage.sh" } else { "quorate storage" };
                let command = format!(
                    "{command} format {} --config {path} --no-initial-controllers",
                    crate::kafka_arguments::cluster_id_arguments(&self.observed.cluster_id)
                        .join(" ")
                );
                let text = format!("format the directory of node {id}");
                steps.push(Step::new(id, &text, Some(command)));
            }
            steps.push(self.start(id, &path));
            let bootstrap = &self.bootstrap;
            let command =
                format!("quorate quorum --bootstrap {bootstrap} add-controller -c {path}");
            let text = format!("make node {id} a voter, once it listens and has caught up");
            steps.push(Step::new(id, &text, Some(command)));
            steps.push(self.await_node(id));
            voters += 1;
            steps.extend(old.next().into_iter().flat_map(|id| self.remove(*id, &mut voters)));
        }
        steps.extend(old.flat_map(|id| self.remove(*id, &mut voters)));
        steps
    }

    /// `voters` counts the voters at this point of the plan.
    fn remove(&self, id: NodeId, voters: &mut usize) -> [Step; 3] {
        let directory = self.observed.voters.get(&id).and_then(|voter| voter.key.directory_id);
        let directory = directory.map_or("ITS-DIRECTORY-ID".to_owned(), |it| it.to_string());
        let bootstrap = &self.bootstrap;
        let command = format!(
            "quorate quorum --bootstrap {bootstrap} remove-controller --id {id} --directory-id {directory}"
        );
        let text = format!("remove node {id} from the voters");
        let ask = match *voters {
            // Two voters can never spare one, but they can remove one.
            ..3 => Step::new(
                id,
                &format!("ask whether node {id} can be removed"),
                Some(format!("{command} --dry-run")),
            ),
            _ => self.ask(id),
        };
        *voters -= 1;
        let remove = Step::new(id, &text, Some(command));
        match super::joins_again(self.observed, id) {
            true => [ask, stop(id), remove],
            false => [ask, remove, stop(id)],
        }
    }

    fn ask(&self, id: NodeId) -> Step {
        let bootstrap = &self.bootstrap;
        let consent = if self.accept_outage { "--accept-outage " } else { "" };
        let command =
            format!("quorate quorum safe-to-stop {id} --wait {consent}--bootstrap {bootstrap}");
        Step::new(id, &format!("ask whether the quorum can spare node {id} now"), Some(command))
    }

    fn start(&self, id: NodeId, file: &str) -> Step {
        let (program, command) = match self.to_kafka {
            true => ("Kafka", "kafka-server-start.sh"),
            false => ("Quorate", "quorate server"),
        };
        let text = format!("start {program} as node {id}");
        Step::new(id, &text, Some(format!("{command} {file}")))
    }

    fn await_node(&self, id: NodeId) -> Step {
        let program = if self.to_kafka { "kafka" } else { "quorate" };
        let bootstrap = &self.bootstrap;
        let command = format!("quorate status --wait-for {id}={program} --bootstrap {bootstrap}");
        Step::new(id, &format!("wait until node {id} is back and has caught up"), Some(command))
    }
}

fn stop(id: NodeId) -> Step {
    Step::new(id, &format!("stop node {id} by SIGTERM, and wait until its process is gone"), None)
}
