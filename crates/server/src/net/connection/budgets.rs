//! How a connection counts the memory of its request and of its response.

use super::{CloseReason, Connection};
use crate::net::ConnectionContext;
use crate::net::frame::{FrameError, FrameMemory};
use crate::net::memory::Account;
use quorate_controller::Principal;
use std::net::SocketAddr;

/// Returns a function that says whose memory a connection uses. It is evaluated each time, because the addresses of the
/// cluster's nodes may change.
pub(super) fn account(
    context: &ConnectionContext,
    from: SocketAddr,
    principal: Option<&Principal>,
) -> impl Fn() -> Account + Send + Sync + use<> {
    let (members, principal) = (context.members.clone(), principal.cloned());
    move || members.account(from.ip().to_canonical(), principal.as_ref())
}

impl Connection {
    fn account(&self) -> Account {
        self.context.members.account(self.from.ip().to_canonical(), self.authentication.principal())
    }

    /// Returns a function that says how much memory a frame of this size may use when it is parsed.
    pub(super) fn free_for_parsing(&self, frame_bytes: usize) -> impl Fn() -> usize + use<> {
        let account = account(&self.context, self.from, self.authentication.principal());
        let parsed = self.context.parsed.clone();
        move || parsed.free_for_parsing(frame_bytes, &account)
    }

    pub(super) fn count_parsed(&mut self, bytes: usize) -> Result<(), FrameError> {
        let bytes = bytes + self.uncounted;
        let memory = self.context.parsed.count_parsed(bytes, || self.account())?;
        self.uncounted = if memory.is_some() { 0 } else { bytes };
        self.parsed.extend(memory);
        Ok(())
    }

    /// The memory that the core thread keeps with a request.
    pub(super) fn memory(&self) -> Vec<FrameMemory> {
        self.reader.memory().into_iter().chain(self.parsed.iter().cloned()).collect()
    }

    /// Counts the bytes of a response until the client has read them.
    pub(super) fn count_response(&mut self, size: usize) -> Result<(), CloseReason> {
        let has_room = match &mut self.share {
            Some(share) => share.fit(size),
            None => {
                self.share = self.context.responses.take_now(self.account(), size);
                self.share.is_some()
            }
        };
        if has_room { Ok(()) } else { Err(CloseReason::ResponseMemory(size)) }
    }
}
