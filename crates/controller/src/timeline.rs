use crate::RequestId;
use crate::response_size::listed_bytes;
use crate::size::size_at_most;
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
    /// The sum of their bytes.
    uncommitted_bytes: usize,
    /// The sum of their replies.
    waiting_replies: usize,
    /// The sum of the [`listed_bytes`] of those replies.
    reply_bytes: usize,
    latest: Replayer,
}

/// A response that waits until records are committed.
pub(crate) struct Reply {
    pub(crate) token: RequestId,
    /// Version of request and response.
    pub(crate) api_version: i16,
    /// Kept to build an error response if leadership is lost.
    pub(crate) request: ControllerRequest,
    pub(crate) response: AnyResponse,
}

struct InFlight {
    base_offset: Offset,
    end_offset: Offset,
    /// An upper bound for the size of its records.
    bytes: usize,
    /// The state once this append is committed.
    state: Replayer,
    replies: Vec<Reply>,
}

impl Timeline {
    pub(crate) fn new() -> Timeline {
        let empty = Replayer::new(Image::empty());
        Timeline {
            committed: empty.clone(),
            committed_offset: 0,
            stable_offset: 0,
            in_flight: VecDeque::new(),
            uncommitted_bytes: 0,
            waiting_replies: 0,
            reply_bytes: 0,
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

    /// An upper bound for the size of the records that are not committed.
    pub(crate) fn uncommitted_bytes(&self) -> usize {
        self.uncommitted_bytes
    }

    /// Adds a decided append, with the state at its end.
    pub(crate) fn append(
        &mut self,
        base_offset: Offset,
        records: &[(MetadataRecord, i16)],
        state: Replayer,
    ) {
        assert!(!records.is_empty(), "an append has records");
        let last_end = self.end_offset();
        assert!(base_offset >= last_end, "append at {base_offset} before the end {last_end}");
        self.latest = state.clone();
        let end_offset = base_offset + records.len() as Offset;
        let bytes = records.iter().map(|(record, _)| size_at_most(record)).sum();
        self.uncommitted_bytes += bytes;
        self.in_flight.push_back(InFlight {
            base_offset,
            end_offset,
            bytes,
            state,
            replies: Vec::new(),
        });
    }

    /// Keeps a response until all current appends are committed, because it may depend on any of them. Returns it if
    /// there are none.
    pub(crate) fn reply(&mut self, reply: Reply) -> Option<Reply> {
        match self.in_flight.back_mut() {
            Some(last) => {
                self.reply_bytes += listed_bytes(&reply.response);
                last.replies.push(reply);
                self.waiting_replies += 1;
                None
            }
            None => Some(reply),
        }
    }

    /// Drops the response to a client that has left. Its request no longer counts against any memory budget.
    pub(crate) fn cancel(&mut self, token: RequestId) {
        for append in &mut self.in_flight {
            for reply in append.replies.extract_if(.., |it| it.token == token) {
                self.waiting_replies -= 1;
                self.reply_bytes -= listed_bytes(&reply.response);
            }
        }
    }

    /// How many responses wait for a commit.
    pub(crate) fn waiting_replies(&self) -> usize {
        self.waiting_replies
    }

    /// The approximate memory of the responses that wait for a commit.
    pub(crate) fn reply_bytes(&self) -> usize {
        self.reply_bytes
    }

    /// Everything before `end_offset` is committed. Returns the responses that waited for it.
    pub(crate) fn commit(&mut self, end_offset: Offset) -> Vec<Reply> {
        let mut replies = Vec::new();
        while let Some(done) = self.in_flight.pop_front_if(|it| it.end_offset <= end_offset) {
            self.committed = done.state;
            self.uncommitted_bytes -= done.bytes;
            self.waiting_replies -= done.replies.len();
            self.reply_bytes -=
                done.replies.iter().map(|it| listed_bytes(&it.response)).sum::<usize>();
            replies.extend(done.replies);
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
        (self.uncommitted_bytes, self.waiting_replies, self.reply_bytes) = (0, 0, 0);
        self.in_flight.drain(..).flat_map(|it| it.replies).collect()
    }

    fn advance(&mut self, end_offset: Offset) {
        self.committed_offset = self.committed_offset.max(end_offset);
        if self.committed.open_transaction().is_none() {
            self.stable_offset = self.committed_offset;
        }
    }
}
