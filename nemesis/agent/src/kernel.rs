//! Checks that the kernel has the modules that the `namespaces` runtime needs.

use std::fs::File;
use std::io;
use std::os::fd::AsFd as _;

use super::link::Links;
use super::nft::Rules;

/// The modules that are needed, in the order in which they are tried.
pub const MODULES: [&str; 3] = ["bridge", "veth", "nf_tables"];

/// Returns the index in [`MODULES`] of the first module that does not work. It leaves links behind,
/// so call it in a throwaway network namespace.
pub fn first_missing() -> Option<usize> {
    let trials: [fn() -> io::Result<()>; MODULES.len()] = [
        || Links::open()?.add_bridge("trial"),
        || {
            let here = File::open("/proc/self/ns/net")?;
            Links::open()?.add_veth("one", "trial", "other", here.as_fd())
        },
        || Rules::open()?.status().map(drop),
    ];
    trials.iter().position(|trial| trial().is_err())
}
