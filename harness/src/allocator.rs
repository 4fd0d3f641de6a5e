//! The program's allocator. With glibc's, a simulation takes a third longer.

use std::ffi::{c_int, c_long};

use mimalloc::MiMalloc;

#[global_allocator]
static MEMORY: MiMalloc = MiMalloc;

/// Two options of `mimalloc.h`, for which the Rust crates have no names.
const PURGE_DELAY: c_int = 15;
const ARENA_RESERVE: c_int = 23;
/// The default of a gigabyte would use up the address space under `ulimit -v`, and would void the
/// limit on a template's memory, which counts only what is reserved later.
const ARENA_KIB: c_long = 32 << 10;
/// The next simulation needs the memory that the last has freed.
const PURGE_DELAY_MS: c_long = 10_000;

unsafe extern "C" {
    fn mi_option_set(option: c_int, value: c_long);
}

extern "C" fn set_options() {
    // SAFETY: it only stores the values, and no other thread exists yet.
    unsafe {
        mi_option_set(ARENA_RESERVE, ARENA_KIB);
        mi_option_set(PURGE_DELAY, PURGE_DELAY_MS);
    }
}

/// Rust's runtime allocates before `main`, and the first allocation reserves an arena.
#[used]
#[unsafe(link_section = ".init_array")]
static AT_START: extern "C" fn() = set_options;
