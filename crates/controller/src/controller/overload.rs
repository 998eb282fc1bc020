//! Refuses the changes of users while too much waits for a commit. The clients that cause the load are refused first.
//! Only the brokers' own load holds back their reports about partitions, which they repeat. There too, heavy brokers are refused first.

use super::{Controller, Step};
use crate::env::allowed;
use crate::load::Load;
use crate::{Client, Operation, RequestContext, Resource, effect};
use quorate_base::{Incident, LogLevel};
use quorate_protocol::ControllerRequest;
use std::time::Duration;

/// A client is heavy if it takes this many percent of a limit.
const HEAVY_PERCENT: usize = 5;
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

/// Whose share the records and the response of a request count toward. Registrations and heartbeats are never refused, and have none.
pub(super) fn charged_client(
    context: &RequestContext,
    request: &ControllerRequest,
) -> Option<Client> {
    match request {
        ControllerRequest::AlterPartition(it) => Some(Client::Broker(it.broker_id)),
        ControllerRequest::AssignReplicasToDirs(it) => Some(Client::Broker(it.broker_id)),
        _ => (!effect(request).is_of_broker()).then(|| Client::of(context)),
    }
}

impl Controller {
    /// Whether there is room for a change now. If not, this reports that, and the caller has to refuse it.
    pub(super) fn admit(
        &mut self,
        step: &mut Step<'_>,
        context: &RequestContext,
        request: &ControllerRequest,
    ) -> bool {
        let has_room = match charged_client(context, request) {
            Some(broker @ Client::Broker(_)) => self.has_room_for_report(&broker),
            Some(client) => !self.is_too_far_ahead(step, context, &client),
            None => true,
        };
        if !has_room {
            self.report_overload(step);
        }
        has_room
    }

    fn has_room_for_report(&self, broker: &Client) -> bool {
        match self.timeline.loads().records_of_cluster().percent() {
            ..100 => true,
            // A broker can name the ids of others. That must still leave room for users.
            100..150 => !self.is_heavy(broker),
            _ => false,
        }
    }

    fn is_heavy(&self, client: &Client) -> bool {
        self.timeline.loads().of(client).percent() >= HEAVY_PERCENT
    }

    fn is_too_far_ahead(&self, step: &Step<'_>, context: &RequestContext, client: &Client) -> bool {
        let is_heavy = || self.is_heavy(client);
        self.is_active()
            && match self.load(step).percent() {
                ..100 => false,
                100..200 => is_heavy(),
                // Many clients together get here. An administrator must be able to stop them.
                200..300 => is_heavy() || !self.is_administrator(context),
                _ => true,
            }
    }

    fn load(&self, step: &Step<'_>) -> Load {
        // This includes the records of raft.
        let records = usize::try_from(step.next_offset - self.timeline.committed_offset());
        Load { records: records.unwrap_or(0), ..self.timeline.loads().total() }
    }

    fn is_administrator(&self, context: &RequestContext) -> bool {
        let image = self.timeline.stable();
        self.config.authorizer.is_some()
            && allowed(&self.config, image, context, Operation::Alter, &Resource::Cluster)
    }

    /// Says once a minute that changes are refused, and who causes that.
    fn report_overload(&mut self, step: &mut Step<'_>) {
        if step.now.time < self.next_overload_report {
            return;
        }
        self.next_overload_report = step.now.time + REPORT_INTERVAL;
        let Load { records, record_bytes, replies, reply_bytes } = self.load(step);
        let advice = match self.timeline.loads().heaviest() {
            Some((broker @ Client::Broker(_), own)) if own.percent() >= HEAVY_PERCENT => {
                format!("Of all clients, {broker} has sent the most. Check its log, and")
            }
            Some((client, own)) if own.percent() >= HEAVY_PERCENT => {
                format!("The largest part comes from {client}. Slow that client down, or check")
            }
            _ => "No single client causes this. Check".to_owned(),
        };
        let line = format!(
            "refused a change with REQUEST_TIMED_OUT, because too much waits for a commit: {records} records ({} MiB) and \
             {replies} responses ({} MiB). {advice} the disks and the network of the voters",
            record_bytes >> 20,
            reply_bytes >> 20,
        );
        step.log(LogLevel::Incident(Incident::ChangesRefused), line);
    }
}
