//! Requests with thousands of elements, one for each kind of element: as many as a user may send, and more.

use quorate_fuzz::bulk::send;
use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Counts allocated bytes, those that were freed included. Unlike a clock, this does not depend on the machine.
struct Counter;

static ALLOCATED: AtomicU64 = AtomicU64::new(0);

// Counts, and otherwise leaves everything to the system's allocator.
#[allow(unsafe_code)]
unsafe impl GlobalAlloc for Counter {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATED.fetch_add(layout.size() as u64, Ordering::Relaxed);
        unsafe { System.alloc(layout) }
    }
    unsafe fn dealloc(&self, ptr: *mut u8, layout: Layout) {
        unsafe { System.dealloc(ptr, layout) }
    }
}

#[global_allocator]
static COUNTER: Counter = Counter;

/// As many as a user's request may have, and more.
const ELEMENTS: [i32; 2] = [9_999, 50_000];
/// The maximum number of allocated bytes for each element. A new topic needs 15,000, because the response lists its
/// settings.
const BYTES_MAX: u64 = 17_000;
/// Far above what an unoptimized build on a busy machine needs, and far below a time that grows with the square of the
/// number.
const LIMIT: Duration = Duration::from_secs(20);

#[test]
fn no_request_keeps_a_controller_busy_by_the_number_of_its_elements() {
    for elements in ELEMENTS {
        let mut all = send(elements, || ALLOCATED.load(Ordering::Relaxed));
        all.sort_by_key(|it| std::cmp::Reverse(it.work));
        for it in &all {
            let (ms, bytes) = (it.took.as_millis(), it.work / elements as u64);
            println!("{elements}: {ms:>8} ms, {bytes:>8} bytes each: {}", it.what);
        }
        for it in &all {
            assert!(it.took < LIMIT, "{it:?}");
            assert!(it.work < BYTES_MAX * elements as u64, "{it:?}");
        }
    }
}
