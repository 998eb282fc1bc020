//! Work on large requests and responses. Parsing hundreds of thousands of elements takes a good part of a second.
//! Meanwhile the socket threads serve other connections, above all those of other controllers.

use crate::driver::shares::Shares;
use quorate_controller::Client;
use tokio::sync::Semaphore;

/// Smaller requests are handled at once. Those of controllers are smaller.
pub const SMALL_BYTES: usize = 8 * 1024;
/// Maximum number of large jobs that run at the same time.
const AT_A_TIME: usize = 2;
/// Maximum number of large jobs per client that run at the same time.
const OF_ONE_CLIENT: usize = 1;

/// Limits how much large work runs at the same time.
pub struct LargeWork {
    places: Semaphore,
    shares: Shares,
    /// A response frees memory, so it does not wait behind its client's next requests.
    shares_for_responses: Shares,
}

impl Default for LargeWork {
    fn default() -> LargeWork {
        LargeWork {
            places: Semaphore::new(AT_A_TIME),
            shares: Shares::new(OF_ONE_CLIENT),
            shares_for_responses: Shares::new(OF_ONE_CLIENT),
        }
    }
}

impl LargeWork {
    /// Runs `work` on this many bytes for a client. Large work waits for its turn, and does not block the socket's
    /// thread.
    pub async fn run<T>(
        &self,
        client: impl FnOnce() -> Client,
        bytes: usize,
        work: impl FnOnce() -> T,
    ) -> T {
        if bytes <= SMALL_BYTES {
            return work();
        }
        self.run_as_large(client, work).await
    }

    /// Like [`LargeWork::run`], for work that may be large although its request is small.
    pub async fn run_as_large<T>(
        &self,
        client: impl FnOnce() -> Client,
        work: impl FnOnce() -> T,
    ) -> T {
        self.run_in_turn(&self.shares, client(), work).await
    }

    /// Like [`LargeWork::run`], for the encoding of a response.
    pub async fn encode<T>(
        &self,
        client: impl FnOnce() -> Client,
        bytes: usize,
        work: impl FnOnce() -> T,
    ) -> T {
        if bytes <= SMALL_BYTES {
            return work();
        }
        self.run_in_turn(&self.shares_for_responses, client(), work).await
    }

    async fn run_in_turn<T>(&self, shares: &Shares, client: Client, work: impl FnOnce() -> T) -> T {
        let _own = shares.take(client).await;
        let _place = self.places.acquire().await;
        super::blocking::in_place(work).await
    }
}
