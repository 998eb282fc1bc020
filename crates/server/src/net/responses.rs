//! Memory for responses. All connections together hold at most a fixed amount of data that clients have not read yet.
//! When little is left, reads of the log and of snapshots get smaller. [`super::memory`] defines how much each client
//! can use.

use super::connection::CloseReason;
use super::memory::{Account, Ledger, Level};
use super::read_turns::ReadTurns;
use super::waiting_records::WaitingRecords;
use crate::driver::queue::Reply;
use crate::driver::source::LogSource;
use bytes::Bytes;
use quorate_node_io::DiskRead;
use quorate_protocol::AnyResponse;
use std::io;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// The minimum size of a read, however little memory is left.
const READ_MIN: usize = 64 * 1024;
/// Responses up to this size are counted, but never refused, because the connection itself needs more memory. So
/// clients that do not read their responses cannot block the heartbeats of others.
const SMALL_BYTES: usize = 4 * 1024;
/// After a response was refused for lack of memory, connections with unread responses are closed earlier, for this
/// long.
const SHORT_FOR: Duration = Duration::from_secs(5);
/// One read uses at most 1/N of the free memory, where N is this number.
const PART_OF_FREE: usize = 4;
/// Maximum number of concurrent reads for voters. With those for other clients, they fit into the thread pool.
const VOTER_READS: usize = 4;
/// Maximum number of concurrent reads for all other clients.
const OTHER_READS: usize = 8;

/// The memory for responses of all connections. Cheap to clone.
#[derive(Clone)]
pub struct ResponseMemory {
    shared: Arc<Shared>,
}

struct Shared {
    state: Mutex<State>,
    freed: Notify,
    waiting_records: WaitingRecords,
    voter_reads: Arc<Semaphore>,
    other_reads: Arc<Semaphore>,
    voter_turns: ReadTurns,
    turns: ReadTurns,
}

struct State {
    ledger: Ledger,
    /// Number of responses that wait for memory.
    waiting: usize,
    /// When a response was last refused for lack of memory.
    refused: Option<Instant>,
    /// Number of responses above [`SMALL_BYTES`], by the level of their clients.
    large: [usize; Level::ALL.len()],
    /// Bytes that were released since the waiting responses were last woken up.
    freed_bytes: usize,
}

impl State {
    /// Takes up to `wanted` bytes, but at least `least`.
    fn take(&mut self, reader: Account, wanted: usize, least: usize) -> Option<usize> {
        if !self.has_room(reader, least) {
            return None;
        }
        let bytes = wanted.min(self.ledger.free(reader) / PART_OF_FREE).max(least);
        self.add(reader, bytes);
        Some(bytes)
    }

    /// At each level, one large response is always allowed, whatever its size.
    fn has_room(&self, reader: Account, bytes: usize) -> bool {
        bytes <= self.ledger.free(reader).max(SMALL_BYTES) || self.large[reader.level as usize] == 0
    }

    /// Takes exactly `bytes`. If there is no room, records the refusal.
    fn take_or_refuse(&mut self, reader: Account, bytes: usize) -> Option<usize> {
        let taken = self.take(reader, bytes, bytes);
        if taken.is_none() {
            self.refused = Some(Instant::now());
        }
        taken
    }

    fn add(&mut self, reader: Account, bytes: usize) {
        self.ledger.add(reader, bytes);
        self.large[reader.level as usize] += usize::from(bytes > SMALL_BYTES);
    }

    /// Returns whether to wake up the waiting responses. This is not done for each small response, because there may
    /// be thousands of both.
    fn give_back(&mut self, reader: Account, bytes: usize) -> bool {
        self.ledger.give_back(reader, bytes);
        self.large[reader.level as usize] -= usize::from(bytes > SMALL_BYTES);
        self.freed_bytes += bytes;
        let is_time = self.waiting > 0
            && (bytes > SMALL_BYTES || self.freed_bytes >= READ_MIN || self.ledger.held() == 0);
        if is_time {
            self.freed_bytes = 0;
        }
        is_time
    }
}

/// The memory of one response. Dropping it releases the memory.
pub struct Share {
    shared: Arc<Shared>,
    reader: Account,
    bytes: usize,
}

impl Share {
    /// Corrects the size to the actual one. Returns false if that is much larger, and there is no room for it.
    pub fn fit(&mut self, bytes: usize) -> bool {
        let mut state = self.shared.lock();
        let has_freed = state.give_back(self.reader, self.bytes);
        let fits = if bytes <= self.bytes + SMALL_BYTES {
            state.add(self.reader, bytes);
            true
        } else {
            state.take_or_refuse(self.reader, bytes).is_some()
        };
        match fits {
            true => self.bytes = bytes,
            false => state.add(self.reader, self.bytes),
        }
        drop(state);
        if has_freed {
            self.shared.freed.notify_waiters();
        }
        fits
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let has_freed = self.shared.lock().give_back(self.reader, self.bytes);
        if has_freed {
            self.shared.freed.notify_waiters();
        }
    }
}

/// Counts a response that waits, until it has memory or its connection ends.
struct Waiting<'a>(&'a Shared);

impl<'a> Waiting<'a> {
    fn new(shared: &'a Shared) -> Waiting<'a> {
        shared.lock().waiting += 1;
        Waiting(shared)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.lock().waiting -= 1;
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ResponseMemory {
    /// A budget of `max_bytes`.
    pub fn new(max_bytes: usize) -> ResponseMemory {
        let shared = Shared {
            state: Mutex::new(State {
                ledger: Ledger::new(max_bytes),
                waiting: 0,
                refused: None,
                large: Default::default(),
                freed_bytes: 0,
            }),
            freed: Notify::new(),
            waiting_records: WaitingRecords::new(max_bytes),
            voter_reads: Arc::new(Semaphore::new(VOTER_READS)),
            other_reads: Arc::new(Semaphore::new(OTHER_READS)),
            voter_turns: ReadTurns::default(),
            turns: ReadTurns::default(),
        };
        ResponseMemory { shared: Arc::new(shared) }
    }

    /// Whether responses wait for memory, or were refused recently. Clients that do not read are then disconnected
    /// earlier.
    pub fn is_short(&self) -> bool {
        let state = self.shared.lock();
        state.waiting > 0 || state.refused.is_some_and(|at| at.elapsed() < SHORT_FOR)
    }

    /// Bytes of responses that clients have not read yet.
    pub fn used(&self) -> usize {
        self.shared.lock().ledger.held()
    }

    /// Takes memory for a response that already exists; `None` if there is no room.
    pub fn take_now(&self, reader: Account, bytes: usize) -> Option<Share> {
        let shared = self.shared.clone();
        let bytes = shared.lock().take_or_refuse(reader, bytes)?;
        Some(Share { shared, reader, bytes })
    }

    /// Takes up to `wanted` bytes, and at least `least`.
    fn try_take(&self, reader: Account, wanted: usize, least: usize) -> Option<Share> {
        let bytes = self.shared.lock().take(reader, wanted, least)?;
        Some(Share { shared: self.shared.clone(), reader, bytes })
    }

    /// The same, but it waits for the memory.
    async fn take(&self, reader: Account, wanted: usize, least: usize) -> Share {
        loop {
            match self.try_take(reader, wanted, least) {
                Some(share) => return share,
                None => self.wait_for_room(reader, least).await,
            }
        }
    }

    async fn wait_for_room(&self, reader: Account, bytes: usize) {
        let _waiting = Waiting::new(&self.shared);
        loop {
            let mut freed = pin!(self.shared.freed.notified());
            // From here on, no notification about released memory is missed.
            freed.as_mut().enable();
            if self.shared.lock().has_room(reader, bytes) {
                return;
            }
            freed.await;
        }
    }

    /// Waits for the memory of records that a response already has. They use memory meanwhile, so this fails if too many wait.
    async fn take_for_records(
        &self,
        reader: Account,
        response: &AnyResponse,
    ) -> Result<Option<Share>, CloseReason> {
        let Some(records) = records(response).filter(|it| !it.is_empty()) else { return Ok(None) };
        let size = records.len();
        match self.shared.waiting_records.count(records) {
            Some(_counted) => Ok(Some(self.take(reader, size, size).await)),
            None => self.take_now(reader, size).map(Some).ok_or(CloseReason::ResponseMemory(size)),
        }
    }

    /// Completes a response with data from disk, as far as there is memory for it.
    pub async fn complete(
        &self,
        source: &Arc<dyn LogSource>,
        reader: Account,
        reply: Reply,
    ) -> Result<(AnyResponse, Option<Share>), CloseReason> {
        let wanted = match reply.fill {
            DiskRead::Nothing => {
                // The response already contains its records, from the node's memory. It waits until there is room
                // for them, so only a few such responses are sent at a time.
                let share = self.take_for_records(reader, &reply.response).await?;
                return Ok((reply.response, share));
            }
            DiskRead::Log { max_bytes, .. } | DiskRead::Snapshot { max_bytes, .. } => {
                max_bytes as usize
            }
        };
        let mut least = wanted.min(READ_MIN);
        loop {
            // A read takes no memory while it waits for the disk, and no place while it waits for memory.
            let place =
                self.wait_for_disk(reader, &reply.fill).await.map_err(CloseReason::Write)?;
            let Some(share) = self.try_take(reader, wanted.max(least), least) else {
                drop(place);
                self.wait_for_room(reader, least).await;
                continue;
            };
            let bytes = u32::try_from(share.bytes).unwrap_or(u32::MAX);
            let fill = match reply.fill {
                DiskRead::Log { from, end, generation, .. } => {
                    DiskRead::Log { from, end, max_bytes: bytes, generation }
                }
                DiskRead::Snapshot { id, position, .. } => {
                    DiskRead::Snapshot { id, position, max_bytes: bytes }
                }
                DiskRead::Nothing => DiskRead::Nothing,
            };
            let (mut share, filled) = read(source, (share, place), reply.response.clone(), fill)
                .await
                .map_err(CloseReason::Write)?;
            let size = records(&filled).map_or(0, Bytes::len);
            if share.fit(size) {
                return Ok((filled, Some(share)));
            }
            // A single batch is larger than the memory taken. It is read again when there is enough.
            least = size;
        }
    }

    async fn wait_for_disk(&self, reader: Account, fill: &DiskRead) -> io::Result<DiskPlace> {
        let (places, turn) = match reader.level {
            // A voter must not wait behind other readers.
            Level::Quorum => (&self.shared.voter_reads, self.shared.voter_turns.wait(fill).await),
            Level::Broker | Level::Known | Level::Stranger => {
                (&self.shared.other_reads, self.shared.turns.wait(fill).await)
            }
        };
        let thread = places.clone().acquire_owned().await.map_err(io::Error::other)?;
        Ok(DiskPlace { _thread: thread, _turn: turn })
    }
}

/// The right to read from the disk.
struct DiskPlace {
    _thread: OwnedSemaphorePermit,
    _turn: Option<OwnedSemaphorePermit>,
}

/// A read cannot be canceled. Its memory and its place are released when it ends, even if the client has disconnected before.
async fn read(
    source: &Arc<dyn LogSource>,
    (share, place): (Share, DiskPlace),
    response: AnyResponse,
    fill: DiskRead,
) -> io::Result<(Share, AnyResponse)> {
    let source = source.clone();
    let work = tokio::task::spawn_blocking(move || {
        let filled = quorate_node_io::read_into_response(&*source, response, fill);
        drop(place);
        filled.map(|filled| (share, filled))
    });
    work.await.map_err(|error| io::Error::other(format!("a reading task died: {error}")))?
}

/// The part of the log or of a snapshot in a response. Raft has only one partition.
fn records(response: &AnyResponse) -> Option<&Bytes> {
    match response {
        AnyResponse::Fetch(it) => it.responses.first()?.partitions.first()?.records.as_ref(),
        AnyResponse::FetchSnapshot(it) => {
            Some(&it.topics.first()?.partitions.first()?.unaligned_records)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::{Offset, OffsetAndEpoch};
    use quorate_protocol::messages::FetchResponse;

    const MIB: usize = 1 << 20;

    fn address(last: u8) -> Account {
        Account {
            level: Level::Stranger,
            payer: crate::net::memory::Payer::Address([10, 0, 0, last].into()),
        }
    }

    #[tokio::test]
    async fn reads_shrink_and_other_readers_still_get_memory() {
        let memory = ResponseMemory::new(64 * MIB);
        let mut held = Vec::new();
        let short = std::time::Duration::from_millis(20);
        let take = || tokio::time::timeout(short, memory.take(address(1), 8 * MIB, READ_MIN));
        while let Ok(share) = take().await {
            held.push(share);
        }
        let sizes: Vec<usize> = held.iter().map(|it| it.bytes).collect();
        assert!(sizes.is_sorted_by(|a, b| a >= b) && sizes.len() > 10, "{sizes:?}");
        assert!(memory.used() <= 16 * MIB, "no more than half of what all strangers may have");
        assert_eq!(memory.take(address(2), 4 * MIB, READ_MIN).await.bytes, 4 * MIB);
        let voter = Account { level: Level::Quorum, ..address(1) };
        assert_eq!(memory.take(voter, 8 * MIB, READ_MIN).await.bytes, 8 * MIB);
        assert!(!memory.is_short());
        drop(held);
        assert_eq!(memory.used(), 0);
    }

    #[tokio::test]
    async fn a_waiting_response_gets_what_is_given_back() {
        let memory = ResponseMemory::new(4 * MIB);
        let first = memory.take_now(address(1), 9 * MIB).expect("the first is always let through");
        let second = memory.clone();
        let second =
            tokio::spawn(async move { second.take(address(2), MIB, READ_MIN).await.bytes });
        while !memory.is_short() {
            tokio::task::yield_now().await;
        }
        drop(first);
        assert!(second.await.expect("it ends") >= READ_MIN);
        assert!(!memory.is_short());
    }

    #[test]
    fn small_responses_are_counted_and_never_refused() {
        let memory = ResponseMemory::new(4 * MIB);
        let mut small = memory.take_now(address(1), 100).expect("small");
        let large = memory.take_now(address(1), 9 * MIB).expect("the first is always let through");
        assert_eq!(memory.used(), 9 * MIB + 100);
        let second = memory.take_now(address(1), 100).expect("small");
        assert!(!memory.is_short());
        assert!(small.fit(SMALL_BYTES) && !small.fit(3 * SMALL_BYTES));
        assert!(memory.is_short(), "one was refused");
        assert!(memory.take_now(address(1), SMALL_BYTES + 1).is_none());
        drop((small, large, second));
        assert_eq!(memory.used(), 0);
    }

    #[test]
    fn copies_that_wait_for_memory_are_limited() {
        use std::task::{Context, Poll, Waker};
        let memory = ResponseMemory::new(4 * MIB);
        let _unread = memory.take_now(address(1), MIB);
        let mut waiting = Vec::new();
        let mut fetch = |reader, records: Bytes| {
            let (memory, mut response) = (memory.clone(), FetchResponse::default());
            response.responses.push(Default::default());
            response.responses[0].partitions.push(Default::default());
            response.responses[0].partitions[0].records = Some(records);
            let mut taking =
                Box::pin(
                    async move { memory.take_for_records(reader, &response.into()).await.is_ok() },
                );
            let result = taking.as_mut().poll(&mut Context::from_waker(Waker::noop()));
            waiting.push(taking);
            result
        };
        let copy = || Bytes::from(vec![0; MIB]);
        assert_eq!([(); 4].map(|()| fetch(address(1), copy())), [Poll::Pending; 4]);
        assert_eq!(fetch(address(1), copy()), Poll::Ready(false));
        assert_eq!(fetch(address(2), copy()), Poll::Ready(true), "this one has room");
    }

    /// A disk that completes a read when the test says so.
    struct Hanging(std::sync::Mutex<std::sync::mpsc::Receiver<()>>);

    impl LogSource for Hanging {
        fn read_log(&self, _: Offset, _: Offset, _: u32) -> io::Result<Bytes> {
            let _ = self.0.lock().expect("no panic").recv();
            Ok(Bytes::new())
        }

        fn read_snapshot(
            &self,
            _: OffsetAndEpoch,
            _: u64,
            _: u32,
        ) -> io::Result<Option<(Bytes, u64)>> {
            Ok(None)
        }

        fn generation(&self) -> u64 {
            0
        }
    }

    #[tokio::test]
    async fn a_read_keeps_its_memory_when_its_client_is_gone() {
        retry_hanging_read(address(1)).await;
    }

    #[tokio::test]
    async fn retries_of_one_voter_leave_threads_for_the_others() {
        retry_hanging_read(Account { level: Level::Quorum, ..address(1) }).await;
    }

    async fn retry_hanging_read(reader: Account) {
        let memory = ResponseMemory::new(64 * MIB);
        let (disk, reading) = std::sync::mpsc::channel();
        let source: Arc<dyn LogSource> = Arc::new(Hanging(std::sync::Mutex::new(reading)));
        let mut response = FetchResponse::default();
        response.responses.push(Default::default());
        response.responses[0].partitions.push(Default::default());
        let fetch = |from| Reply {
            response: AnyResponse::Fetch(response.clone()),
            fill: DiskRead::Log { from, end: 9, max_bytes: MIB as u32, generation: 0 },
            written: None,
            explanation: None,
        };
        // The third read of a place waits, and takes neither a thread nor memory.
        let mut clients = Vec::new();
        for from in [0, 1, 1, 1, 1] {
            let mut reading = Box::pin(memory.complete(&source, reader, fetch(from)));
            assert!(tokio::time::timeout(Duration::from_millis(20), &mut reading).await.is_err());
            clients.push(reading);
        }
        assert_eq!(memory.used(), 3 * MIB);
        drop(clients);
        assert_eq!(memory.used(), 3 * MIB);
        drop(disk);
        while memory.used() > 0 {
            tokio::task::yield_now().await;
        }
    }
}
