//! Quorate's allocator, mimalloc. It has its own crate, because it is the project's only `unsafe` code.
#![allow(unsafe_code, reason = "an allocator cannot be written without it")]

use libmimalloc_sys as mi;
use std::alloc::{GlobalAlloc, Layout};

/// Every block of mimalloc has at least this alignment.
const NATURAL_ALIGNMENT: usize = size_of::<usize>();

/// A large decision allocates a few times for each partition. With the C library's allocator that took half of its time,
/// and musl's is slower still.
///
/// It asks for an alignment only if it has to. For such a request, mimalloc takes the next larger size of block, unless the
/// size is a power of two. That made the image a sixth larger.
pub struct Allocator;

// SAFETY: Each function passes its arguments to the function of mimalloc with the same contract. `mi_free` and
// `mi_realloc` take blocks from any of them, on any thread. Null means that no memory is left.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        match layout.align() {
            ..=NATURAL_ALIGNMENT => unsafe { mi::mi_malloc(layout.size()) },
            align => unsafe { mi::mi_malloc_aligned(layout.size(), align) },
        }
        .cast()
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        match layout.align() {
            ..=NATURAL_ALIGNMENT => unsafe { mi::mi_zalloc(layout.size()) },
            align => unsafe { mi::mi_zalloc_aligned(layout.size(), align) },
        }
        .cast()
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        match layout.align() {
            ..=NATURAL_ALIGNMENT => unsafe { mi::mi_realloc(block.cast(), size) },
            align => unsafe { mi::mi_realloc_aligned(block.cast(), size, align) },
        }
        .cast()
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, _: Layout) {
        unsafe { mi::mi_free(block.cast()) }
    }
}

/// How much [`release`] does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Release {
    /// Takes back what this thread allocated and others have freed. It is quick.
    OwnBlocks,
    /// Also returns all free pages to the system. That can take tens of milliseconds.
    ToSystem,
}

/// Releases free memory. By itself, the allocator does that only while the process allocates, so after a storm it would
/// keep hundreds of megabytes. It has no effect in a program with another allocator.
pub fn release(how: Release) {
    // SAFETY: The function takes no pointer, frees no block that is in use, and may be called by any thread.
    unsafe { mi::mi_collect(how == Release::ToSystem) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_aligned_and_keep_their_bytes() {
        for align in [1, 8, 16, 64, 4096] {
            for size in (1..300).chain([1_536, 70_000, 5 << 20]) {
                let layout = |size| Layout::from_size_align(size, align).expect("it is valid");
                // SAFETY: Each block is used within its size, and freed once with its layout.
                unsafe {
                    let block = Allocator.alloc_zeroed(layout(size));
                    assert_eq!((block.addr() % align, *block.add(size - 1)), (0, 0));
                    *block.add(size - 1) = 7;
                    let block = Allocator.realloc(block, layout(size), 3 * size);
                    assert_eq!((block.addr() % align, *block.add(size - 1)), (0, 7));
                    Allocator.dealloc(block, layout(3 * size));
                }
            }
        }
    }

    #[test]
    fn leaf_of_partitions_wastes_nothing() {
        let layout = Layout::from_size_align(16 * 96, 8).expect("it is valid");
        // SAFETY: The block is freed once, with its layout.
        unsafe {
            let block = Allocator.alloc(layout);
            assert_eq!(mi::mi_usable_size(block.cast()), layout.size());
            Allocator.dealloc(block, layout);
        }
    }
}
