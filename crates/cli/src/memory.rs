//! Sets up the memory allocator.

#[global_allocator]
static ALLOCATOR: quorate_allocator::Allocator = quorate_allocator::Allocator;

/// Disables huge pages: they double the resident memory without making anything faster. The allocator does not request
/// any (its feature `no_thp`), but some systems give them to every process.
pub fn keep_small() {
    #[cfg(target_os = "linux")]
    // This fails if the kernel has no huge pages, which is fine.
    let _ = nix::sys::prctl::set_thp_disable(true);
}
