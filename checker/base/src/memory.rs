//! An allocator for large tables that uses huge pages and grows without copying, and a query for
//! available memory.
//!
//! A check fills a few multi-gigabyte tables once. With 4 KiB pages that takes a million page
//! faults, all under one process-wide lock; with 2 MiB pages, a few thousand. So every allocation
//! of several megabytes gets its own mapping, aligned and marked for huge pages, and growing it
//! remaps pages instead of copying bytes. Smaller allocations go to another allocator.
//!
//! A program opts in with `#[global_allocator] static MEMORY: LargeTables = LargeTables(System);`.
//! The library works with any allocator, and the mappings also work without huge pages. The
//! `checker` binary uses mimalloc for small allocations: glibc grows each thread's heap with a
//! system call every 4 KiB, which blocks the other threads' page faults and costs a tenth more CPU
//! time on two cores.

use std::alloc::{GlobalAlloc, Layout, System};
use std::ptr;

/// The size of a huge page. Each mapping's size is a multiple of it, so that the kernel aligns the
/// mapping.
const HUGE: usize = 2 << 20;

/// Smaller allocations are left to the system: rounding them up would waste memory.
const LARGE: usize = 4 << 20;

/// Mappings are page-aligned. Allocations with a larger alignment go to the other allocator.
const PAGE: usize = 4096;

/// The fraction of available memory that a check plans to use.
const SHARE: (u64, u64) = (4, 5);

/// The number of bytes that a check may use: most of the memory available to both the system and
/// the process's cgroup. Effectively unlimited if neither reports it.
pub fn available() -> u64 {
    let read = |path: &str| std::fs::read_to_string(path).ok();
    let number = |path: &str| read(path)?.trim().parse::<u64>().ok();
    let of_system = read("/proc/meminfo").and_then(|text| {
        let line = text
            .lines()
            .find(|line| line.starts_with("MemAvailable:"))?;
        line.split_whitespace().nth(1)?.parse::<u64>().ok()
    });
    let of_system = of_system.map_or(u64::MAX, |kib| kib.saturating_mul(1024));
    let group = "/sys/fs/cgroup/memory";
    let of_group = number(&format!("{group}.max")).map_or(u64::MAX, |most| {
        most.saturating_sub(number(&format!("{group}.current")).unwrap_or(0))
    });
    of_system.min(of_group) / SHARE.1 * SHARE.0
}

/// The allocator for large tables. It wraps the allocator for everything else.
#[derive(Clone, Copy, Debug, Default)]
pub struct LargeTables<A = System>(pub A);

fn is_large(layout: &Layout) -> bool {
    layout.size() >= LARGE && layout.align() <= PAGE
}

/// The length of a mapping that holds `bytes`; `None` on overflow.
fn mapped(bytes: usize) -> Option<usize> {
    bytes.checked_next_multiple_of(HUGE)
}

/// Creates a zeroed mapping; null on failure.
fn map(bytes: usize) -> *mut u8 {
    let Some(length) = mapped(bytes) else {
        return ptr::null_mut();
    };
    let access = libc::PROT_READ | libc::PROT_WRITE;
    let kind = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE;
    // SAFETY: an anonymous mapping at an address of the kernel's choice touches nothing else.
    let start = unsafe { libc::mmap(ptr::null_mut(), length, access, kind, -1, 0) };
    checked(start, length)
}

/// Checks the result of `mmap` or `mremap`, and marks the mapping for huge pages.
fn checked(start: *mut libc::c_void, length: usize) -> *mut u8 {
    if start == libc::MAP_FAILED {
        return ptr::null_mut();
    }
    #[cfg(target_os = "linux")]
    // SAFETY: the range was just mapped. If the kernel ignores the advice, nothing changes.
    unsafe {
        libc::madvise(start, length, libc::MADV_HUGEPAGE);
    }
    #[cfg(not(target_os = "linux"))]
    let _ = length;
    start.cast()
}

/// Grows or shrinks a mapping. On failure, returns null and leaves it unchanged.
#[cfg(target_os = "linux")]
fn remap(start: *mut u8, from: usize, to: usize) -> *mut u8 {
    let (Some(before), Some(after)) = (mapped(from), mapped(to)) else {
        return ptr::null_mut();
    };
    if before == after {
        return start;
    }
    // SAFETY: `start` is a mapping of `before` bytes that `map` or `remap` made.
    let moved = unsafe { libc::mremap(start.cast(), before, after, libc::MREMAP_MAYMOVE) };
    checked(moved, after)
}

// SAFETY: the layout alone determines whether an allocation is a mapping, so it is freed the way it
// was allocated. Mappings are at least as long as requested, zeroed, and page-aligned.
unsafe impl<A: GlobalAlloc> GlobalAlloc for LargeTables<A> {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if is_large(&layout) {
            return map(layout.size());
        }
        // SAFETY: the caller's guarantees are passed on.
        unsafe { self.0.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        if is_large(&layout) {
            return map(layout.size());
        }
        // SAFETY: the caller's guarantees are passed on.
        unsafe { self.0.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, start: *mut u8, layout: Layout) {
        if !is_large(&layout) {
            // SAFETY: the caller's guarantees are passed on.
            return unsafe { self.0.dealloc(start, layout) };
        }
        if let Some(length) = mapped(layout.size()) {
            // SAFETY: it is a mapping of that length, and the caller is done with it. If `munmap`
            // fails, the memory merely stays mapped.
            unsafe { libc::munmap(start.cast(), length) };
        }
    }

    unsafe fn realloc(&self, start: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller guarantees that rounding the size up to the alignment does not
        // overflow.
        let wanted = unsafe { Layout::from_size_align_unchecked(size, layout.align()) };
        match (is_large(&layout), is_large(&wanted)) {
            // SAFETY: the caller's guarantees are passed on.
            (false, false) => unsafe { self.0.realloc(start, layout, size) },
            #[cfg(target_os = "linux")]
            (true, true) => remap(start, layout.size(), size),
            _ => {
                // SAFETY: a fresh allocation overlaps no other, both hold the smaller size, and the
                // old one is freed with its own layout.
                unsafe {
                    let fresh = self.alloc(wanted);
                    if !fresh.is_null() {
                        ptr::copy_nonoverlapping(start, fresh, layout.size().min(size));
                        self.dealloc(start, layout);
                    }
                    fresh
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Byte `at` of a pattern in which neighbours and pages differ.
    fn pattern(at: usize) -> u8 {
        (at ^ at >> 8 ^ at >> 16) as u8
    }

    /// The distance between sampled bytes.
    const STRIDE: usize = 997;

    fn fill(start: *mut u8, range: std::ops::Range<usize>) {
        for at in range.step_by(STRIDE) {
            // SAFETY: within the allocation.
            unsafe { start.add(at).write(pattern(at)) };
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(40))]
        #[test]
        fn contents_survive_reallocation(
            sizes in proptest::collection::vec(
                prop_oneof![1usize..100, LARGE - 2..LARGE + 3, LARGE..4 * LARGE], 1..6),
        ) {
            let layout = |size| Layout::from_size_align(size, 16).expect("a layout");
            let mut size = sizes[0];
            // SAFETY: each call passes the layout of the allocation's current size.
            let mut start = unsafe { LargeTables(System).alloc(layout(size)) };
            fill(start, 0..size);
            for &next in &sizes[1..] {
                start = unsafe { LargeTables(System).realloc(start, layout(size), next) };
                prop_assert!(!start.is_null());
                let kept = size.min(next);
                for at in (0..kept).step_by(STRIDE) {
                    prop_assert_eq!(unsafe { start.add(at).read() }, pattern(at));
                }
                size = next;
                fill(start, 0..size);
            }
            unsafe { LargeTables(System).dealloc(start, layout(size)) };
        }

        #[test]
        fn fresh_zeros_are_zeros(size in prop_oneof![1usize..100, LARGE..3 * LARGE]) {
            let layout = Layout::from_size_align(size, 8).expect("a layout");
            // SAFETY: reads stay within the allocation, which is freed with its layout.
            unsafe {
                let start = LargeTables(System).alloc_zeroed(layout);
                let zero = (0..size).step_by(STRIDE).all(|at| start.add(at).read() == 0);
                LargeTables(System).dealloc(start, layout);
                prop_assert!(zero);
            }
        }
    }

    #[test]
    fn an_impossible_mapping_fails() {
        assert!(map(usize::MAX - 5).is_null());
        assert!(map(1 << 60).is_null());
    }
}
