//! Sets up the memory allocator.

#[global_allocator]
static ALLOCATOR: quorate_allocator::Allocator = quorate_allocator::Allocator;

/// No huge pages: they double what is resident without making anything faster. The allocator does not ask for any (its
/// feature `no_thp`), and this is for systems that give them to everybody.
pub fn keep_small() {
    #[cfg(target_os = "linux")]
    // Where the kernel knows none, there is nothing to refuse.
    let _ = nix::sys::prctl::set_thp_disable(true);
}
