//! Emulates, with a seccomp filter, a kernel that has namespaces but no nf_tables.

use std::io;
use std::os::unix::process::CommandExt as _;

use libc::{BPF_ABS, BPF_JEQ, BPF_JMP, BPF_LD, BPF_RET, BPF_W, sock_filter, sock_fprog};
use test_needs::needs;

use crate::support::{self, LIGHT, assert_exit};

/// Makes this process's netfilter sockets fail, as on such a kernel.
fn forget_netfilter() -> io::Result<()> {
    const CALL: u32 = 0;
    const THIRD_ARGUMENT: u32 = 32;
    let step = |code: u32, k, jf| sock_filter {
        code: code as u16,
        jt: 0,
        jf,
        k,
    };
    let mut steps = [
        step(BPF_LD | BPF_W | BPF_ABS, CALL, 0),
        step(BPF_JMP | BPF_JEQ, libc::SYS_socket as u32, 3),
        step(BPF_LD | BPF_W | BPF_ABS, THIRD_ARGUMENT, 0),
        step(BPF_JMP | BPF_JEQ, libc::NETLINK_NETFILTER as u32, 1),
        step(
            BPF_RET,
            libc::SECCOMP_RET_ERRNO | libc::EPROTONOSUPPORT as u32,
            0,
        ),
        step(BPF_RET, libc::SECCOMP_RET_ALLOW, 0),
    ];
    let filter = sock_fprog {
        len: steps.len() as u16,
        filter: steps.as_mut_ptr(),
    };
    nix::sys::prctl::set_no_new_privs()?;
    let mode = libc::c_ulong::from(libc::SECCOMP_MODE_FILTER);
    // SAFETY: the kernel copies the filter, which lives until then.
    match unsafe { libc::prctl(libc::PR_SET_SECCOMP, mode, &raw const filter) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

#[needs(namespaces)]
#[test]
fn without_an_engine_and_without_nf_tables_a_run_goes_on_to_plain_processes() {
    let dir = tempfile::tempdir().expect("temp dir");
    let mut run = support::harness(&format!(
        "--nemesis none --time 1 --members 0 --no-restart {LIGHT}"
    ));
    run.env(
        "DOCKER_HOST",
        format!("unix://{}/absent", dir.path().display()),
    );
    // SAFETY: it makes two system calls and nothing else.
    unsafe { run.pre_exec(forget_netfilter) };
    let output = run.current_dir(&dir).output().expect("it runs");
    assert_exit(&output, 0, "runtime local");
    assert_exit(&output, 0, "sudo modprobe nf_tables");
}
