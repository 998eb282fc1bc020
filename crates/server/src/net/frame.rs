//! Length-prefixed frames. Reading allocates memory only as bytes arrive; each frame is written in one call.

use super::memory::{Account, Ledger};
use bytes::{Buf, Bytes, BytesMut};
use std::collections::VecDeque;
use std::io::IoSlice;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, timeout_at};

/// Approximate maximum of bytes that are read ahead of the current frame. A buffer of this size needs no budget.
const READ_AHEAD: usize = 16 * 1024;
/// The same before a login. Tokens and tickets with many groups need that much, and strangers must not keep them out. Only 512
/// logins are under way at a time.
const LOGIN_UNCOUNTED: usize = 64 * 1024;
/// A parsed request counts if it uses more memory than this. Smaller ones are served when the budget is used up.
const PARSED_UNCOUNTED: usize = READ_AHEAD;
/// No valid request takes more than this many times its size in memory.
const EXPANSION: usize = 100;
/// The buffer that a connection keeps while it waits for a request. Most requests fit into it.
const IDLE_BYTES: usize = 1024;
/// A large frame gets one more second per this many bytes. Controllers are not used over slower links.
const BYTES_PER_SECOND_MIN: u64 = 1024 * 1024;
/// A client that reads nothing for this long is disconnected if others wait for the memory of its response.
const STALLED_MAX: Duration = Duration::from_secs(2);

/// Why there is no next frame.
#[derive(Debug, Error)]
pub enum FrameError {
    /// The client closed the connection, between two frames or inside one.
    #[error("closed by the other side{}", if *.inside { " inside a frame" } else { "" })]
    Closed {
        /// True if a frame had started.
        inside: bool,
    },
    /// The length prefix is negative or above the limit.
    #[error("a frame of {size} bytes; allowed are 0 to {limit} (socket.request.max.bytes)")]
    Size {
        /// The received length.
        size: i32,
        limit: usize,
    },
    /// Other large frames of the same address or user, or of all unauthenticated clients, use all memory for such frames.
    #[error(
        "no memory is left for large requests of this address or user, or of clients that are not authenticated \
         (queued.max.request.bytes)"
    )]
    Memory,
    /// A frame did not arrive in time.
    #[error("a frame that began to arrive did not end in time")]
    Slow,
    /// A socket error.
    #[error("{0}")]
    Io(#[from] std::io::Error),
}

/// The memory budget for frames above [`READ_AHEAD`], or for parsed requests, for all connections together. A frame
/// counts from its first bytes until its response.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Mutex<Ledger>>);

impl Budget {
    /// A budget of `bytes`.
    pub fn new(bytes: usize) -> Budget {
        Budget(Arc::new(Mutex::new(Ledger::new(bytes))))
    }

    /// Bytes in use.
    pub fn used(&self) -> usize {
        self.lock().held()
    }

    fn lock(&self) -> MutexGuard<'_, Ledger> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// How much memory a frame of this size may use when it is parsed. Calls `account` only for large frames.
    pub fn free_for_parsing(&self, frame_bytes: usize, account: impl FnOnce() -> Account) -> usize {
        if frame_bytes * EXPANSION <= PARSED_UNCOUNTED {
            return PARSED_UNCOUNTED;
        }
        let account = account();
        self.lock().free(account).max(PARSED_UNCOUNTED)
    }

    /// Counts the memory of a parsed request. Requests are parsed at the same time, so memory that was free before may
    /// be in use now.
    pub fn count_parsed(
        &self,
        bytes: usize,
        account: impl FnOnce() -> Account,
    ) -> Result<Option<FrameMemory>, FrameError> {
        let is_counted = bytes > PARSED_UNCOUNTED;
        is_counted.then(|| FrameMemory::take(self, account(), bytes)).transpose()
    }

    fn take(&self, account: Account, bytes: usize) -> Result<usize, FrameError> {
        let mut ledger = self.lock();
        if ledger.free(account) < bytes {
            return Err(FrameError::Memory);
        }
        ledger.add(account, bytes);
        Ok(bytes)
    }
}

/// The part of the budget that a large frame uses. It is released when the last clone is dropped. A queued request
/// keeps a clone, because its client may disconnect before the request is handled.
#[derive(Clone, Debug)]
pub struct FrameMemory(Arc<Mutex<Taken>>);

#[derive(Debug)]
struct Taken {
    budget: Budget,
    account: Account,
    bytes: usize,
}

impl FrameMemory {
    fn take(budget: &Budget, account: Account, bytes: usize) -> Result<FrameMemory, FrameError> {
        let bytes = budget.take(account, bytes)?;
        Ok(FrameMemory(Arc::new(Mutex::new(Taken { budget: budget.clone(), account, bytes }))))
    }

    fn grow(&self, more: usize) -> Result<(), FrameError> {
        let mut taken = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        taken.bytes += taken.budget.take(taken.account, more)?;
        Ok(())
    }
}

impl Drop for Taken {
    fn drop(&mut self) {
        self.budget.lock().give_back(self.account, self.bytes);
    }
}

/// Limits for connections from outside.
struct Bounds {
    budget: Budget,
    /// Returns whose part of the budget a frame uses.
    account: Box<dyn Fn() -> Account + Send + Sync>,
    /// How long a frame may take to arrive, plus time for its size.
    patience: Duration,
}

/// Splits a stream of bytes into frames.
pub struct FrameReader {
    buffer: BytesMut,
    limit: usize,
    bounds: Option<Bounds>,
    /// A buffer of this size needs no budget.
    uncounted: usize,
    /// The part of the budget for the buffer.
    taken: Option<FrameMemory>,
    /// The part for the newest frame.
    of_frame: Option<FrameMemory>,
}

impl FrameReader {
    /// Refuses frames above `limit` bytes as soon as their prefix is read.
    pub fn new(limit: usize) -> FrameReader {
        let (buffer, uncounted) = (BytesMut::new(), READ_AHEAD);
        FrameReader { buffer, limit, bounds: None, uncounted, taken: None, of_frame: None }
    }

    /// For connections from outside: large frames share a budget, and each frame must arrive in time. `account` is
    /// called only for large frames.
    pub fn bounded(
        self,
        budget: Budget,
        patience: Duration,
        account: impl Fn() -> Account + Send + Sync + 'static,
    ) -> FrameReader {
        let bounds = Some(Bounds { budget, account: Box::new(account), patience });
        FrameReader { bounds, ..self }
    }

    /// The frames of a login come first. [`Self::set_account`] ends that.
    pub fn expect_login(&mut self) {
        self.uncounted = LOGIN_UNCOUNTED;
    }

    /// Uses another account's part of the budget from now on.
    pub fn set_account(&mut self, account: impl Fn() -> Account + Send + Sync + 'static) {
        self.uncounted = READ_AHEAD;
        if let Some(bounds) = &mut self.bounds {
            bounds.account = Box::new(account);
        }
    }

    /// The budget part of the newest frame, if it is a large one. Code that keeps the frame's bytes must keep this
    /// too.
    pub fn memory(&self) -> Option<FrameMemory> {
        self.of_frame.clone()
    }

    /// The next frame without its prefix. Cancel-safe: call it again, and no byte is lost.
    pub async fn next(&mut self, from: &mut (impl AsyncRead + Unpin)) -> Result<Bytes, FrameError> {
        // The previous frame has its response.
        self.of_frame = None;
        let mut begun = None;
        loop {
            if let Some(frame) = self.take()? {
                return Ok(frame);
            }
            let read = match &self.bounds {
                Some(bounds) if !self.buffer.is_empty() => {
                    let for_size = self.missing() as u64 / BYTES_PER_SECOND_MIN;
                    let due = *begun.get_or_insert(Instant::now())
                        + bounds.patience
                        + Duration::from_secs(for_size);
                    timeout_at(due, self.read_some(from)).await.map_err(|_| FrameError::Slow)??
                }
                _ => self.read_some(from).await?,
            };
            if read == 0 {
                return Err(FrameError::Closed { inside: !self.buffer.is_empty() });
            }
        }
    }

    /// Reads ahead while the connection waits for something else. Returns only when the client has closed the
    /// connection, or after an error. If the client keeps sending, the bytes stay in the socket buffers.
    pub async fn watch_for_close(&mut self, from: &mut (impl AsyncRead + Unpin)) -> FrameError {
        loop {
            if self.buffer.len() >= READ_AHEAD {
                std::future::pending::<()>().await;
            }
            match self.read_some(from).await {
                Ok(0) => return FrameError::Closed { inside: false },
                Ok(_) => {}
                Err(error) => return error,
            }
        }
    }

    /// Sets the size limit for the next frames.
    pub fn set_limit(&mut self, limit: usize) {
        self.limit = limit;
    }

    fn take(&mut self) -> Result<Option<Bytes>, FrameError> {
        let Some(&prefix) = self.buffer.first_chunk::<4>() else { return Ok(None) };
        let size = i32::from_be_bytes(prefix);
        let wanted = usize::try_from(size)
            .ok()
            .filter(|&size| size <= self.limit)
            .ok_or(FrameError::Size { size, limit: self.limit })?;
        if self.buffer.len() - prefix.len() < wanted {
            return Ok(None);
        }
        self.buffer.advance(prefix.len());
        let frame = self.buffer.split_to(wanted).freeze();
        if self.buffer.capacity() == 0 {
            // Even an empty rest would keep the frame's memory.
            self.buffer = BytesMut::new();
        }
        self.of_frame = self.taken.take();
        Ok(Some(frame))
    }

    /// How many bytes of the current frame are missing, according to its prefix.
    fn missing(&self) -> usize {
        let prefix = self.buffer.first_chunk::<4>().map_or(0, |it| i32::from_be_bytes(*it));
        (usize::try_from(prefix).unwrap_or(0) + 4).saturating_sub(self.buffer.len())
    }

    async fn read_some(
        &mut self,
        from: &mut (impl AsyncRead + Unpin),
    ) -> Result<usize, FrameError> {
        let (received, missing) = (self.buffer.len(), self.missing());
        let spare = self.buffer.capacity() - received;
        if received < READ_AHEAD {
            if spare < IDLE_BYTES / 4 {
                self.grow(missing.min(READ_AHEAD - received).max(IDLE_BYTES));
            }
        } else if spare == 0 {
            // It doubles, whatever the prefix says. It ends with the frame, so no later frame keeps it.
            let more = received.min(missing);
            if received + more > self.uncounted {
                self.count(more)?;
            }
            self.grow(more);
        }
        Ok(from.read_buf(&mut self.buffer).await?)
    }

    fn count(&mut self, more: usize) -> Result<(), FrameError> {
        match (&self.taken, &self.bounds) {
            (Some(taken), _) => taken.grow(more)?,
            (None, Some(Bounds { budget, account, .. })) => {
                self.taken = Some(FrameMemory::take(budget, account(), more)?);
            }
            (None, None) => {}
        }
        Ok(())
    }

    /// Makes room for exactly this many bytes. `reserve` may take far more than was counted.
    fn grow(&mut self, more: usize) {
        let mut larger = BytesMut::with_capacity(self.buffer.len() + more);
        larger.extend_from_slice(&self.buffer);
        self.buffer = larger;
    }
}

/// Writes a frame: the prefix and the chunks, without copying large ones.
pub async fn write_frame(
    to: &mut (impl AsyncWrite + Unpin),
    chunks: Vec<Bytes>,
) -> std::io::Result<()> {
    let mut all = Chunks::frame(chunks)?;
    to.write_all_buf(&mut all).await?;
    to.flush().await
}

/// Like [`write_frame`], for clients. If the client does not read in time, fails with
/// [`std::io::ErrorKind::TimedOut`]. The limit is `patience` plus time for the frame's size. While `is_short`, other
/// clients need the memory, and the limit is [`STALLED_MAX`] without progress.
pub async fn write_frame_in_time(
    to: &mut (impl AsyncWrite + Unpin),
    chunks: Vec<Bytes>,
    patience: Duration,
    is_short: impl Fn() -> bool,
) -> std::io::Result<()> {
    let late = || std::io::Error::from(std::io::ErrorKind::TimedOut);
    let mut all = Chunks::frame(chunks)?;
    let for_size = Duration::from_secs(all.remaining() as u64 / BYTES_PER_SECOND_MIN);
    let due = Instant::now() + patience + for_size;
    let mut moved = Instant::now();
    while all.has_remaining() {
        let look = due.min(Instant::now() + STALLED_MAX / 4);
        match timeout_at(look, to.write_buf(&mut all)).await {
            Ok(Ok(0)) => return Err(std::io::ErrorKind::WriteZero.into()),
            Ok(Ok(_)) => moved = Instant::now(),
            Ok(Err(error)) => return Err(error),
            Err(_) if moved.elapsed() >= STALLED_MAX && is_short() => return Err(late()),
            Err(_) => {}
        }
        if Instant::now() >= due {
            return Err(late());
        }
    }
    timeout_at(due, to.flush()).await.map_err(|_| late())?
}

/// Several chunks as one buffer. It never contains an empty chunk.
struct Chunks(VecDeque<Bytes>);

impl Chunks {
    fn frame(chunks: Vec<Bytes>) -> std::io::Result<Chunks> {
        let size: usize = chunks.iter().map(Bytes::len).sum();
        let size = i32::try_from(size).map_err(|_| {
            std::io::Error::new(std::io::ErrorKind::InvalidData, "an answer above 2 GiB")
        })?;
        let mut all = Chunks(VecDeque::with_capacity(chunks.len() + 1));
        all.0.push_back(Bytes::copy_from_slice(&size.to_be_bytes()));
        all.0.extend(chunks.into_iter().filter(|chunk| !chunk.is_empty()));
        Ok(all)
    }
}

impl Buf for Chunks {
    fn remaining(&self) -> usize {
        self.0.iter().map(Bytes::len).sum()
    }

    fn chunk(&self) -> &[u8] {
        self.0.front().map_or(&[], |chunk| chunk)
    }

    fn chunks_vectored<'a>(&'a self, out: &mut [IoSlice<'a>]) -> usize {
        let mut filled = 0;
        for (slot, chunk) in out.iter_mut().zip(&self.0) {
            *slot = IoSlice::new(chunk);
            filled += 1;
        }
        filled
    }

    fn advance(&mut self, mut count: usize) {
        while count > 0 {
            let front = self.0.front_mut().expect("advances within what remains");
            if front.len() > count {
                front.advance(count);
                return;
            }
            count -= front.len();
            self.0.pop_front();
        }
    }
}

#[cfg(test)]
mod tests;
