//! What else speaks against stopping a controller, beyond its vote. Only Quorate's controllers report that.

use crate::health::Reports;
use crate::report::NodeReport;
use crate::what_if::{TopicPartition, fence};
use quorate_base::NodeId;
use quorate_controller::ControllerConfig;
use quorate_metadata::Image;

fn others(reports: &Reports, id: NodeId) -> impl Iterator<Item = (&NodeId, &NodeReport)> {
    let others = reports.iter().filter(move |(other, _)| **other != id);
    others.filter_map(|(other, it)| Some((other, &it.as_ref().ok()?.report)))
}

/// Fails if another controller may be unable to open the connections that an election needs.
pub fn others_can_log_in(reports: &Reports, id: NodeId) -> Result<(), String> {
    let failing =
        others(reports, id).find_map(|(other, it)| Some((other, it.not_renewed.as_ref()?)));
    failing.map_or(Ok(()), |(other, why)| Err(format!("controller {other} says: {why}")))
}

/// The broker that stops with this controller, if they are a combined node.
pub fn own_broker(reports: &Reports, id: NodeId) -> Option<NodeId> {
    reports.get(&id)?.as_ref().ok()?.report.own_broker
}

/// Whether the broker of the combined node with controller `id` may stop, with the reason. A controller is back after a second, and
/// its broker after minutes. `accept_outage`: partitions may stop working if they have all their replicas, so that no waiting helps.
pub fn may_stop_broker(
    (image, config): (&Image, &ControllerConfig),
    reports: &Reports,
    (id, broker): (NodeId, NodeId),
    accept_outage: bool,
) -> Result<String, String> {
    let works =
        |id| image.cluster.broker(id).is_some_and(|it| !it.fenced && !it.in_controlled_shutdown);
    if !works(broker) {
        return Ok(format!("Its broker {broker} stops too, but does not work anyway"));
    }
    let with = format!("broker {broker} stops with controller {id}");
    if let Some(down) =
        others(reports, id).filter_map(|(_, it)| it.own_broker).find(|it| !works(*it))
    {
        return Err(format!("{with}, and broker {down} of another combined node is not back yet"));
    }
    let effect = fence(image, config, &[broker]).map_err(|why| why.to_string())?;
    let harmed = [effect.offline, effect.unclean, effect.under_min_isr].concat();
    let Some(example) = harmed.first() else {
        return Ok(format!("Its broker {broker} stops too, and all partitions keep working"));
    };
    let is_complete = |it: &TopicPartition| {
        let topic = image.topics.by_name(&it.topic);
        let partition = topic.and_then(|topic| image.topics.partition(topic.id, it.partition));
        partition.is_some_and(|it| it.isr().len() == it.replicas().len())
    };
    let harm = format!("{} partition(s) would stop working, such as {example}", harmed.len());
    match (harmed.iter().all(is_complete), accept_outage) {
        (true, true) => {
            Ok(format!("Its broker {broker} stops too: {harm} (accepted by --accept-outage)"))
        }
        (true, false) => {
            Err(format!("{with}: {harm}. Give them more replicas, or say --accept-outage"))
        }
        (false, _) => Err(format!("{with}: {harm}. Wait until their other replicas are in sync")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::TimedReport;
    use quorate_protocol::records::RegisterBrokerRecord;

    fn with(id: i32, report: NodeReport) -> Reports {
        [(NodeId(id), Ok(TimedReport { report, ..Default::default() }))].into()
    }

    #[test]
    fn only_the_controller_without_tickets_may_stop() {
        let reports =
            with(2, NodeReport { not_renewed: Some("it hangs".into()), ..Default::default() });
        assert_eq!(
            others_can_log_in(&reports, NodeId(1)),
            Err("controller 2 says: it hangs".into())
        );
        assert_eq!(others_can_log_in(&reports, NodeId(2)), Ok(()));
    }

    #[test]
    fn broker_of_the_last_node_must_be_back() {
        let reports =
            with(10_002, NodeReport { own_broker: Some(NodeId(2)), ..Default::default() });
        for fenced in [true, false] {
            let mut image = Image::empty();
            for (broker_id, fenced) in [(1, false), (2, fenced)] {
                image
                    .apply(&RegisterBrokerRecord { broker_id, fenced, ..Default::default() }.into())
                    .unwrap();
            }
            let verdict = may_stop_broker(
                (&image, &ControllerConfig::default()),
                &reports,
                (NodeId(10_001), NodeId(1)),
                true,
            );
            assert_eq!(verdict.is_err(), fenced, "{verdict:?}");
        }
    }
}
