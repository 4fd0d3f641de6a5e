//! The `harness` binary.

mod allocator;

fn main() -> std::process::ExitCode {
    harness::start(harness::main)
}
