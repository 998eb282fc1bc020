//! The controller: decides requests using only the metadata image.
//!
//! A decision is a pure function on a [`Draft`] (the newest image and the records decided so far). [`Controller`] puts
//! the decisions in order: it batches records for the log, keeps an image for every uncommitted append, sends responses
//! once their records are committed, and drops uncommitted decisions when leadership is lost. There are no clocks,
//! sockets, files or threads here.
#![forbid(unsafe_code)]

mod access;
mod activation;
mod apis;
mod authorize;
mod backlog;
pub mod cluster_view;
mod config;
mod contained;
mod controller;
pub mod decide;
mod dispatch;
mod draft;
mod duplicates;
mod env;
mod error_response;
mod event;
pub mod explain;
mod fast_fencing;
mod heartbeats;
mod impostor;
mod leaving;
mod load;
mod lockout;
mod mutation_quota;
mod new_partitions;
mod operator_log;
mod pace;
pub mod partition_change;
mod partition_health;
mod periodic;
mod permissions;
pub mod placement;
mod reads;
pub mod reassignment;
mod reference;
mod request;
mod request_size;
mod response_size;
mod size;
mod timeline;
mod token_secrets;
mod topic_names;
mod zk_migration;

pub use apis::{Effect, Handler, cluster_operation, effect, handler, is_forwardable};
pub use authorize::{AuthorizerConfig, authorize};
pub use backlog::{BacklogSize, STEPS_IN_FLIGHT_MAX, StepCount};
pub use config::{ControllerConfig, OwnRegistration};
pub use controller::Controller;
pub use decide::controllers::is_replaced;
pub use decide::old_voters::settings_of_4_4;
pub use decide::quotas::hosts_to_look_up;
pub use draft::{Draft, MAX_RECORDS_PER_BATCH, MAX_RECORDS_PER_USER_OP, Savepoint, Unwritable};
pub use env::{Env, RaftView};
pub use event::{Action, Event};
pub use fast_fencing::{FencingResults, fast_fencing};
pub use heartbeats::Heartbeats;
pub use impostor::is_from_controller;
pub use load::{UNCOMMITTED_BYTES_MAX, UNCOMMITTED_RECORDS_MAX};
pub use lockout::{OwnLogin, anonymous_warning, controllers_are_denied, protect_from_copy};
pub use mutation_quota::{MutationLimit, MutationQuotas};
pub use pace::PARTITIONS_PER_STEP;
pub use partition_health::{PartitionProblem, ProblemCounts, RequiredInSync};
pub use permissions::Permissions;
pub use quorate_base::LogLevel;
pub use quorate_config::FastFencing;
pub use reads::{ReadView, is_read};
pub use reference::apis_page;
pub use request::{
    Client, EnvelopeSender, Operation, Principal, RequestContext, RequestId, Resource,
};
pub use response_size::listed_bytes;
pub use token_secrets::TokenSecrets;
pub use zk_migration::TOPIC_SETTINGS_WITHOUT_ZOOKEEPER;
