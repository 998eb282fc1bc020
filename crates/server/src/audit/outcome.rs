//! The result of a request: the error code of each item, and what the authorizer denied.

use super::request_summary::config_resource;
use quorate_controller::{Operation, Resource, cluster_operation};
use quorate_ops::names::{self, quota_entity};
use quorate_protocol::{AnyResponse, ControllerRequest, ErrorCode, KStr};
use serde_json::{Value, json};
use std::cell::LazyCell;

/// Longer messages are truncated.
const MESSAGE_CHARS_MAX: usize = 600;
/// A line lists at most this many items of each kind.
const ITEMS_MAX: usize = 100;
/// Longer names are truncated. That of a topic always fits.
const NAME_CHARS_MAX: usize = 300;
/// The room for the names of accepted items, as JSON.
const ACCEPTED_BYTES_MAX: usize = 40 * 1024;

/// One result in a response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Item {
    /// The name of the item; `None` for the response as a whole.
    pub name: Option<String>,
    /// Kafka's error code.
    pub code: i16,
    /// The error message.
    pub message: Option<String>,
}

/// The result of a request. The response may have hundreds of thousands of items: all are counted, few are kept.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Outcome {
    /// First the code of the whole response, if it has one, then the items. At most [`ITEMS_MAX`] of each [`Kind`].
    pub items: Vec<Item>,
    kept: [usize; 3],
    /// The names of accepted items, as many as fit, and the bytes that they need.
    accepted: (Vec<String>, usize),
    /// Number of items by kind, without codes for the whole response.
    named: [usize; 3],
    /// Number of codes for the whole response, by kind.
    wholes: [usize; 3],
    is_misdirected: bool,
}

/// The kind of an error code. Some items of each kind are kept, so that many accepted items do not hide a denial.
#[derive(Clone, Copy)]
enum Kind {
    Good,
    Refused,
    Denied,
}

impl Kind {
    fn of(code: i16) -> Kind {
        match code {
            0 => Kind::Good,
            code if is_denial(code) => Kind::Denied,
            _ => Kind::Refused,
        }
    }
}

impl Outcome {
    /// Reads the results from a response.
    pub fn of(response: &AnyResponse) -> Outcome {
        let mut all = Outcome::default();
        all.add_all(response);
        all
    }

    fn add(&mut self, code: i16, message: Option<&KStr>, name: impl FnOnce() -> Option<String>) {
        let elsewhere = [
            ErrorCode::NotController.code(),
            ErrorCode::NotLeaderOrFollower.code(),
            ErrorCode::FencedLeaderEpoch.code(),
        ];
        self.is_misdirected |= elsewhere.contains(&code);
        let kept = &mut self.kept[Kind::of(code) as usize];
        if *kept < ITEMS_MAX {
            *kept += 1;
            let message = message.filter(|it| !it.is_empty());
            let message = message.map(|it| it.chars().take(MESSAGE_CHARS_MAX).collect());
            self.items.push(Item { name: name(), code, message });
        }
    }

    fn item(&mut self, code: i16, message: Option<&KStr>, name: impl FnOnce() -> String) {
        self.named[Kind::of(code) as usize] += 1;
        let name = LazyCell::new(|| shortened(&name()));
        if code == 0 && self.accepted.1 < ACCEPTED_BYTES_MAX {
            self.accepted.1 += json!(*name).to_string().len() + 1;
            self.accepted.0.push(name.clone());
        }
        self.add(code, message, || Some(name.clone()));
    }

    fn whole(&mut self, code: i16, message: Option<&KStr>) {
        self.wholes[Kind::of(code) as usize] += 1;
        self.add(code, message, || None);
    }

    /// Adds an error message for the whole response, if Kafka's response has no field for one.
    pub fn explained_by(mut self, why: Option<&str>) -> Outcome {
        if let (Some(why), Some(whole)) = (why, self.items.first_mut()) {
            whole.message.get_or_insert_with(|| why.chars().take(MESSAGE_CHARS_MAX).collect());
        }
        self
    }

    /// Whether the response only says that another node is the controller.
    pub fn is_misdirected(&self) -> bool {
        self.is_misdirected
    }

    /// The number of items of a kind.
    fn count(&self, kind: Kind) -> usize {
        self.named[kind as usize] + self.wholes[kind as usize]
    }

    /// Whether the authorizer denied something.
    pub fn is_denied(&self) -> bool {
        self.count(Kind::Denied) > 0
    }

    /// `accepted`, `partial`, `refused` or `denied`.
    pub fn word(&self) -> &'static str {
        let has_items = self.named.iter().any(|&count| count > 0);
        let good = match has_items {
            // If there are items, the code for the whole response counts only if it is an error.
            true => self.named[Kind::Good as usize],
            false => self.wholes[Kind::Good as usize],
        };
        match (self.count(Kind::Refused) + self.count(Kind::Denied), good) {
            (0, _) => "accepted",
            (_, 0) if self.is_denied() => "denied",
            (_, 0) => "refused",
            _ => "partial",
        }
    }

    /// Number of items that were not kept.
    pub fn more(&self) -> usize {
        let all: usize = self.named.iter().chain(&self.wholes).sum();
        all - self.items.len()
    }

    /// The names of the accepted items, for a line that has no room for everything. Refused items cannot displace them.
    pub fn accepted_json(&self) -> Value {
        let names = &self.accepted.0;
        json!({ "items": names, "more": self.named[Kind::Good as usize] - names.len() })
    }

    /// For the audit line. `hide_messages`: leaves out messages, because they may repeat a secret.
    pub fn to_json(&self, hide_messages: bool) -> Value {
        let shown = self.items.iter().map(|it| {
            let mut shown = json!({ "error": names::error(it.code) });
            if let Some(name) = &it.name {
                shown["item"] = json!(name);
            }
            if let Some(message) = it.message.as_ref().filter(|_| !hide_messages) {
                shown["message"] = json!(message);
            }
            shown
        });
        Value::Array(shown.collect())
    }
}

/// A name that a client has chosen, with a limited length.
pub(super) fn shortened(name: &str) -> String {
    match name.char_indices().nth(NAME_CHARS_MAX) {
        Some((end, _)) => format!("{}...", &name[..end]),
        None => name.to_owned(),
    }
}

/// Error codes that the authorizer causes.
fn is_denial(code: i16) -> bool {
    matches!(
        ErrorCode::from_code(code),
        Some(
            ErrorCode::TopicAuthorizationFailed
                | ErrorCode::GroupAuthorizationFailed
                | ErrorCode::ClusterAuthorizationFailed
                | ErrorCode::DelegationTokenAuthorizationFailed
        )
    )
}

/// The operations and resources that the authorizer denied, from the kept items.
pub fn denials(request: &DeniedRequest, outcome: &Outcome) -> Vec<(String, String)> {
    let mut all: Vec<(String, String)> = Vec::new();
    for item in outcome.items.iter().filter(|it| is_denial(it.code)) {
        let is_cluster = item.code == ErrorCode::ClusterAuthorizationFailed.code();
        let operation = match request.cluster_operation.filter(|_| is_cluster) {
            Some(operation) => operation,
            None => request.operation,
        };
        let resource = match &item.name {
            _ if is_cluster => names::resource(&Resource::Cluster),
            Some(name) => name.clone(),
            None => request.resource.clone().unwrap_or_default(),
        };
        let denial = (names::operation(operation), resource);
        if !all.contains(&denial) {
            all.push(denial);
        }
    }
    all
}

/// The parts of a request that are needed to name what was denied. They are kept until the response is there.
#[derive(Clone, Debug)]
pub struct DeniedRequest {
    cluster_operation: Option<Operation>,
    operation: Operation,
    resource: Option<String>,
}

impl DeniedRequest {
    /// Keeps these parts of a request.
    pub fn of(request: &ControllerRequest) -> DeniedRequest {
        use ControllerRequest as R;
        let operation = match request {
            R::CreateTopics(_) => Operation::Create,
            R::DeleteTopics(_) => Operation::Delete,
            R::CreatePartitions(_) => Operation::Alter,
            R::AlterConfigs(_) | R::IncrementalAlterConfigs(_) => Operation::AlterConfigs,
            R::DescribeConfigs(_) => Operation::DescribeConfigs,
            R::CreateDelegationToken(_) => Operation::CreateTokens,
            _ => Operation::Describe,
        };
        let resource = match request {
            R::CreateDelegationToken(it) => {
                let owner = it.owner_principal_name.as_deref().unwrap_or_default();
                let kind = it.owner_principal_type.as_deref().unwrap_or("User");
                Some(names::resource(&Resource::User(&format!("{kind}:{owner}"))))
            }
            _ => None,
        };
        DeniedRequest { cluster_operation: cluster_operation(request), operation, resource }
    }

    /// For a broker that may not forward requests.
    pub fn envelope() -> DeniedRequest {
        let operation = Operation::ClusterAction;
        DeniedRequest { cluster_operation: Some(operation), operation, resource: None }
    }
}

fn topic(name: &str) -> String {
    names::resource(&Resource::Topic(name))
}

/// Adds an item for each entry of a list, with a name made from the entry. A macro, because the types have no common
/// trait.
macro_rules! add_each {
    ($all:ident, $list:expr, $it:ident => $name:expr) => {
        for $it in $list {
            $all.item($it.error_code, $it.error_message.as_ref(), || $name);
        }
    };
}

impl Outcome {
    fn add_all(&mut self, response: &AnyResponse) {
        use AnyResponse as R;
        match response {
            R::CreateTopics(it) => add_each!(self, &it.topics, it => topic(&it.name)),
            R::DeleteTopics(it) => add_each!(self, &it.responses, it => {
                let id = || it.topic_id.to_string();
                topic(&it.name.as_ref().map_or_else(id, |it| it.to_string()))
            }),
            R::CreatePartitions(it) => add_each!(self, &it.results, it => topic(&it.name)),
            R::AlterConfigs(it) => {
                add_each!(self, &it.responses, it => config_resource(it.resource_type, &it.resource_name));
            }
            R::IncrementalAlterConfigs(it) => {
                add_each!(self, &it.responses, it => config_resource(it.resource_type, &it.resource_name));
            }
            R::DescribeConfigs(it) => {
                add_each!(self, &it.results, it => config_resource(it.resource_type, &it.resource_name));
            }
            // In the order of the request.
            R::CreateAcls(it) => {
                for (at, it) in it.results.iter().enumerate() {
                    let name = || format!("creation {at}");
                    self.item(it.error_code, it.error_message.as_ref(), name);
                }
            }
            R::DeleteAcls(it) => {
                for (at, it) in it.filter_results.iter().enumerate() {
                    let name = || format!("filter {at}, {} matching", it.matching_acls.len());
                    self.item(it.error_code, it.error_message.as_ref(), name);
                }
            }
            R::ElectLeaders(it) => {
                self.whole(it.error_code, None);
                for topic in &it.replica_election_results {
                    add_each!(self, &topic.partition_result, it => format!("{}-{}", topic.topic, it.partition_id));
                }
            }
            R::AlterPartitionReassignments(it) => {
                self.whole(it.error_code, it.error_message.as_ref());
                for topic in &it.responses {
                    add_each!(self, &topic.partitions, it => format!("{}-{}", topic.name, it.partition_index));
                }
            }
            R::AlterClientQuotas(it) => add_each!(self, &it.entries, it => {
                let parts = it.entity.iter().take(ITEMS_MAX);
                quota_entity(parts.map(|it| (&*it.entity_type, it.entity_name.as_deref())))
            }),
            R::AlterUserScramCredentials(it) => {
                add_each!(self, &it.results, it => format!("USER:{}", it.user));
            }
            R::UpdateFeatures(it) => {
                self.whole(it.error_code, it.error_message.as_ref());
                add_each!(self, &it.results, it => it.feature.to_string());
            }
            R::CreateDelegationToken(it) => {
                self.whole(it.error_code, None);
                if it.error_code == 0 {
                    self.item(0, None, || format!("DELEGATION_TOKEN:{}", it.token_id));
                }
            }
            R::UnregisterBroker(it) => self.whole(it.error_code, it.error_message.as_ref()),
            R::UnregisterController(it) => self.whole(it.error_code, it.error_message.as_ref()),
            R::ControllerRegistration(it) => self.whole(it.error_code, it.error_message.as_ref()),
            R::AddRaftVoter(it) => self.whole(it.error_code, it.error_message.as_ref()),
            R::RemoveRaftVoter(it) => self.whole(it.error_code, it.error_message.as_ref()),
            R::TransferLeadership(it) => self.whole(it.error_code, it.error_message.as_ref()),
            // These items have no names, or none worth logging: each code is listed once.
            other => {
                let mut codes: Vec<i16> = other.error_codes().into_iter().collect();
                codes.sort_unstable();
                codes.dedup();
                codes.into_iter().for_each(|code| self.whole(code, None));
            }
        }
    }
}
