//! Passes each action of raft and of the controller to the other one, or to the driver.

use crate::action::{Action, LogAppend, LogLevel, PeerAddress};
use crate::node::{LeadershipState, Node};
use crate::tail::Copies;
use quorate_base::Now;
use quorate_controller::{Action as ControllerAction, Event as ControllerEvent};
use quorate_protocol::AnyResponse;
use quorate_protocol::messages::FetchResponse;
use quorate_protocol::messages::fetch_response::PartitionData;
use quorate_raft::{Action as RaftAction, Event as RaftEvent};

impl Node {
    pub(crate) fn on_raft_action(
        &mut self,
        now: Now,
        action: RaftAction,
        copies: &mut Copies,
        out: &mut Vec<Action>,
    ) {
        match action {
            RaftAction::PersistElectionState(state) => {
                out.push(Action::PersistElectionState(state))
            }
            RaftAction::SaveCommitted(mark) => out.push(Action::SaveCommitted(mark)),
            RaftAction::AppendLog { batch } => {
                let append = LogAppend {
                    base_offset: batch.base_offset,
                    end_offset: batch.end_offset,
                    epoch: batch.epoch,
                    append_time_ms: batch.append_time_ms,
                    bytes: batch.bytes,
                };
                self.tail.push(append.clone(), self.applied.end);
                out.push(Action::AppendLog(append));
            }
            RaftAction::TruncateLog { to } => {
                assert!(to.offset >= self.applied.end, "applied records are never truncated");
                self.tail.truncate(to.offset);
                out.push(Action::TruncateLog { to });
            }
            RaftAction::Send { rpc, to, request, timeout } => out.push(Action::Send {
                rpc: rpc.0,
                to: PeerAddress { node: to.node, host: to.host, port: to.port },
                request: request.into(),
                timeout,
            }),
            RaftAction::Respond { token, response } => {
                out.push(Action::Respond { token: token.0, response })
            }
            RaftAction::RespondFetch { token, mut response, read } => {
                let records = self.tail.read(read, copies);
                let (end, partition) =
                    (records.as_ref().map(|it| it.1), only_partition(&mut response));
                self.first_fetches.hide_early_high_watermark(token.0, end, partition);
                match records {
                    Some((bytes, _)) => {
                        only_partition(&mut response).records = Some(bytes);
                        let response = AnyResponse::Fetch(response);
                        out.push(Action::Respond { token: token.0, response });
                    }
                    None => out.push(Action::RespondFetchFromLog {
                        token: token.0,
                        response,
                        from: read.from,
                        end: read.end,
                        max_bytes: read.max_bytes,
                    }),
                }
            }
            RaftAction::RespondSnapshotChunk { token, response, read } => {
                out.push(Action::RespondSnapshotChunk {
                    token: token.0,
                    response,
                    id: read.id,
                    position: read.position,
                    max_bytes: read.max_bytes,
                })
            }
            RaftAction::HighWatermark { offset } => {
                assert!(self.high_watermark.is_none_or(|before| before <= offset));
                self.high_watermark = Some(offset);
            }
            RaftAction::LeaderChanged { .. } => self.role_changed(out),
            RaftAction::BecameLeader { epoch, start_offset } => {
                assert!(self.leading.is_none(), "a leader resigns before it leads again");
                self.leading = Some(LeadershipState { epoch, start_offset, active: false });
                self.role_changed(out);
            }
            RaftAction::LostLeadership { epoch } => self.lost_leadership(now, epoch, out),
            RaftAction::WriteSnapshotChunk { id, position, bytes } => {
                out.push(Action::SnapshotDownload { id, position, bytes })
            }
            RaftAction::InstallSnapshot { id } => {
                out.push(Action::SnapshotInstall { id, committed: self.raft.committed_floor() })
            }
            RaftAction::DiscardSnapshot { id } => out.push(Action::SnapshotDiscard { id }),
            RaftAction::KraftVersionUpgrade { token, error, message } => {
                let event =
                    ControllerEvent::KraftVersionUpgraded { token: token.0, error, message };
                self.step_controller(now, event);
            }
            RaftAction::Log { level, message } => out.push(Action::Log { level, message }),
            RaftAction::Stop { reason } => self.stop(reason, true, out),
            RaftAction::ShutdownComplete => out.push(Action::ShutdownComplete),
        }
    }

    pub(crate) fn on_controller_action(
        &mut self,
        now: Now,
        action: ControllerAction,
        out: &mut Vec<Action>,
    ) {
        match action {
            // Raft may have resigned earlier in this step. The controller has then dropped the decision and sent its
            // response.
            ControllerAction::Append { .. } if !self.is_active() => {}
            ControllerAction::Append { records } => self.append(now, &records),
            ControllerAction::Respond { token, response } => {
                if let Some(response) = self.await_broker(now, token, response) {
                    out.push(Action::Respond { token, response });
                }
            }
            ControllerAction::Resign { why } => {
                let message = format!("resigning as leader: {why}");
                out.push(Action::Log { level: LogLevel::Error, message });
                self.step_raft(now, RaftEvent::TransferLeader { to: None });
            }
            ControllerAction::HandOver { to } => {
                self.step_raft(now, RaftEvent::TransferLeader { to: Some(to) })
            }
            ControllerAction::Explain { token, why } => out.push(Action::Explain { token, why }),
            ControllerAction::Resume { token } => out.push(Action::Resume { token }),
            ControllerAction::Log { level, message } => out.push(Action::Log { level, message }),
            ControllerAction::Fatal { message } => self.fail(message, out),
            ControllerAction::UpgradeKraftVersion { token, level, validate_only } => {
                let token = quorate_raft::RequestId(token);
                self.step_raft(now, RaftEvent::UpgradeKraftVersion { token, level, validate_only });
            }
        }
    }
}

/// The only partition of a response to a fetch of the metadata log.
fn only_partition(response: &mut FetchResponse) -> &mut PartitionData {
    let partition = response.responses.first_mut().and_then(|topic| topic.partitions.first_mut());
    partition.expect("raft responds for the one partition")
}
