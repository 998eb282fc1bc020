use crate::load::{Charge, Load, Loads};
use crate::response_size::listed_bytes;
use crate::size::size_at_most;
use crate::{Client, RequestId};
use quorate_base::Offset;
use quorate_metadata::{ApplyError, Image, Replayer};
use quorate_protocol::{AnyResponse, ControllerRequest, MetadataRecord};
use std::collections::VecDeque;

/// The controller's states, oldest to newest:
///
/// ```text
/// stable ≤ committed ≤ uncommitted (one per append) = latest
/// ```
///
/// `stable` differs from `committed` only while a metadata transaction is open (KIP-868). Readers never see a part of
/// one, and an abort returns to the state before it.
pub(crate) struct Timeline {
    committed: Replayer,
    /// One past the last committed record.
    committed_offset: Offset,
    /// One past the last record in the stable image.
    stable_offset: Offset,
    in_flight: VecDeque<InFlight>,
    /// The sums of their records and replies.
    loads: Loads,
    latest: Replayer,
}

/// A response that waits until records are committed.
pub(crate) struct Reply {
    pub(crate) token: RequestId,
    /// `None` for a broker.
    pub(crate) client: Option<Client>,
    /// Version of request and response.
    pub(crate) api_version: i16,
    /// Kept to build an error response if leadership is lost.
    pub(crate) request: ControllerRequest,
    pub(crate) response: AnyResponse,
}

struct InFlight {
    base_offset: Offset,
    end_offset: Offset,
    records: Charge,
    /// The state once this append is committed.
    state: Replayer,
    replies: Vec<(Reply, Charge)>,
}

impl Timeline {
    pub(crate) fn new() -> Timeline {
        let empty = Replayer::new(Image::empty());
        Timeline {
            committed: empty.clone(),
            committed_offset: 0,
            stable_offset: 0,
            in_flight: VecDeque::new(),
            loads: Loads::default(),
            latest: empty,
        }
    }

    /// The image for readers: everything committed, except for an open transaction.
    pub(crate) fn stable(&self) -> &Image {
        self.committed.stable()
    }

    /// One past the last record in [`Timeline::stable`].
    pub(crate) fn stable_offset(&self) -> Offset {
        self.stable_offset
    }

    /// One past the last committed record.
    pub(crate) fn committed_offset(&self) -> Offset {
        self.committed_offset
    }

    /// True if the committed records end inside a metadata transaction.
    pub(crate) fn in_transaction(&self) -> bool {
        self.committed.open_transaction().is_some()
    }

    /// One past the last record of the newest state.
    pub(crate) fn end_offset(&self) -> Offset {
        self.in_flight.back().map_or(self.committed_offset, |it| it.end_offset)
    }

    /// The newest state, on which decisions are based.
    pub(crate) fn latest(&self) -> &Replayer {
        &self.latest
    }

    /// What waits for a commit.
    pub(crate) fn loads(&self) -> &Loads {
        &self.loads
    }

    /// Adds a decided append, with the state at its end.
    pub(crate) fn append(
        &mut self,
        base_offset: Offset,
        records: &[(MetadataRecord, i16)],
        state: Replayer,
        client: Option<Client>,
    ) {
        assert!(!records.is_empty(), "an append has records");
        let last_end = self.end_offset();
        assert!(base_offset >= last_end, "append at {base_offset} before the end {last_end}");
        self.latest = state.clone();
        let end_offset = base_offset + records.len() as Offset;
        let record_bytes = records.iter().map(|(record, _)| size_at_most(record)).sum();
        let load = Load { records: records.len(), record_bytes, ..Load::default() };
        self.in_flight.push_back(InFlight {
            base_offset,
            end_offset,
            records: self.loads.charge(client, load),
            state,
            replies: Vec::new(),
        });
    }

    /// Keeps a response until all current appends are committed, because it may depend on any of them. Returns it if
    /// there are none.
    pub(crate) fn reply(&mut self, reply: Reply) -> Option<Reply> {
        match self.in_flight.back_mut() {
            Some(last) => {
                let reply_bytes = listed_bytes(&reply.response);
                let load = Load { replies: 1, reply_bytes, ..Load::default() };
                let charge = self.loads.charge(reply.client.clone(), load);
                last.replies.push((reply, charge));
                None
            }
            None => Some(reply),
        }
    }

    /// Whether [`Timeline::reply`] keeps the response to this request.
    pub(crate) fn holds_reply(&self, token: RequestId) -> bool {
        self.in_flight.iter().flat_map(|it| &it.replies).any(|(reply, _)| reply.token == token)
    }

    /// Drops the response to a client that has left. Its request no longer counts against any memory budget.
    pub(crate) fn cancel(&mut self, token: RequestId) {
        for append in &mut self.in_flight {
            for (_, charge) in append.replies.extract_if(.., |(it, _)| it.token == token) {
                self.loads.release(charge);
            }
        }
    }

    /// Everything before `end_offset` is committed. Returns the responses that waited for it.
    pub(crate) fn commit(&mut self, end_offset: Offset) -> Vec<Reply> {
        let mut replies = Vec::new();
        while let Some(done) = self.in_flight.pop_front_if(|it| it.end_offset <= end_offset) {
            self.committed = done.state;
            self.loads.release(done.records);
            for (reply, charge) in done.replies {
                self.loads.release(charge);
                replies.push(reply);
            }
        }
        if let Some(next) = self.in_flight.front() {
            assert!(end_offset <= next.base_offset, "committed {end_offset} inside an append");
        }
        // Raft's control records only move the offset.
        self.advance(end_offset);
        replies
    }

    /// Applies committed records of another leader, or of the log at start. `end_offset` is beyond the records if
    /// raft's control records follow.
    pub(crate) fn replay(
        &mut self,
        base_offset: Offset,
        end_offset: Offset,
        records: &[MetadataRecord],
    ) -> Result<(), (Offset, ApplyError)> {
        assert!(self.in_flight.is_empty(), "replay with appends in flight");
        assert!(base_offset >= self.committed_offset, "replay of {base_offset} again");
        for (offset, record) in (base_offset..).zip(records) {
            self.committed.apply(record).map_err(|error| (offset, error))?;
        }
        self.latest = self.committed.clone();
        self.advance(end_offset);
        Ok(())
    }

    /// Replaces all states with a snapshot that ends before `end_offset`.
    pub(crate) fn load(&mut self, image: Image, end_offset: Offset) {
        assert!(self.in_flight.is_empty(), "a snapshot was loaded with appends in flight");
        self.committed = Replayer::new(image);
        self.latest = self.committed.clone();
        self.committed_offset = end_offset;
        self.stable_offset = end_offset;
    }

    /// Leadership is lost: drops all uncommitted states, and returns the responses that waited for them.
    pub(crate) fn resign(&mut self) -> Vec<Reply> {
        self.latest = self.committed.clone();
        self.loads = Loads::default();
        self.in_flight.drain(..).flat_map(|it| it.replies).map(|(reply, _)| reply).collect()
    }

    fn advance(&mut self, end_offset: Offset) {
        self.committed_offset = self.committed_offset.max(end_offset);
        if self.committed.open_transaction().is_none() {
            self.stable_offset = self.committed_offset;
        }
    }
}
