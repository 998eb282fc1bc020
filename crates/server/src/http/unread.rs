//! The memory of pages that their clients have not read yet.

use bytes::Bytes;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;

/// Smaller pages do not count. So no health check closes a connection, or is closed for a page.
const SMALL_BYTES: usize = 4 * 1024;

/// The unread pages of all connections of a listener.
pub(super) struct UnreadPages {
    max_bytes: usize,
    held: Mutex<Held>,
}

#[derive(Default)]
struct Held {
    next_id: u64,
    by_id: BTreeMap<u64, (Arc<Reader>, usize)>,
}

/// A connection that gets pages.
pub(super) struct Reader {
    /// The client's network.
    pub address: IpAddr,
    /// Tells the connection to close, because others need its memory.
    pub close: Notify,
}

/// A page counts until this is dropped.
struct Page {
    text: String,
    id: u64,
    pages: Arc<UnreadPages>,
}

impl UnreadPages {
    pub fn new(max_bytes: usize) -> UnreadPages {
        UnreadPages { max_bytes, held: Mutex::default() }
    }

    /// Counts a page until the result is dropped. A new page never waits and is never refused, so a client that does not read cannot
    /// stop the scrapes. Other connections are closed for it, if necessary.
    pub fn hold(self: &Arc<Self>, reader: &Arc<Reader>, text: String) -> Bytes {
        if text.len() < SMALL_BYTES {
            return text.into();
        }
        let mut held = self.lock();
        held.shrink_to(self.max_bytes.saturating_sub(text.capacity()));
        let id = held.next_id;
        held.next_id += 1;
        held.by_id.insert(id, (reader.clone(), text.capacity()));
        Bytes::from_owner(Page { text, id, pages: self.clone() })
    }

    fn lock(&self) -> MutexGuard<'_, Held> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Held {
    /// The address that holds the most loses its oldest page first.
    fn shrink_to(&mut self, max_bytes: usize) {
        loop {
            let mut of_address = BTreeMap::<IpAddr, usize>::new();
            for (reader, bytes) in self.by_id.values() {
                *of_address.entry(reader.address).or_default() += bytes;
            }
            if of_address.values().sum::<usize>() <= max_bytes {
                return;
            }
            let pages = self.by_id.iter();
            let first = pages.map(|(id, (it, _))| (Reverse(of_address[&it.address]), *id)).min();
            let Some((reader, _)) = first.and_then(|(_, id)| self.by_id.remove(&id)) else {
                return;
            };
            reader.close.notify_one();
        }
    }
}

impl AsRef<[u8]> for Page {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        self.pages.lock().by_id.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::pin;

    fn reader(host: u8) -> Arc<Reader> {
        Arc::new(Reader { address: [10, 0, 0, host].into(), close: Notify::new() })
    }

    fn is_closed(reader: &Arc<Reader>) -> bool {
        pin!(reader.close.notified()).enable()
    }

    fn page() -> String {
        "x".repeat(SMALL_BYTES)
    }

    #[test]
    fn address_with_most_pages_loses_its_oldest() {
        let pages = Arc::new(UnreadPages::new(3 * SMALL_BYTES));
        let readers = [1, 2, 2, 3].map(reader);
        let _held = readers.each_ref().map(|it| pages.hold(it, page()));
        assert_eq!(readers.each_ref().map(is_closed), [false, true, false, false]);
    }

    #[test]
    fn read_and_small_pages_close_nothing() {
        let pages = Arc::new(UnreadPages::new(1));
        let [first, second] = [1, 2].map(reader);
        assert_eq!(pages.hold(&first, page()), page());
        let _held = [pages.hold(&second, page()), pages.hold(&first, "ok\n".to_owned())];
        assert!(!is_closed(&first) && !is_closed(&second));
    }
}
