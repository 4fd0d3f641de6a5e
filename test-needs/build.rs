//! Finds out what this machine lacks, by trying each thing that tests need.
//!
//! The probes use none of the project's code, so a bug in it fails tests and cannot hide them.

use std::env;
use std::ffi::{c_int, c_ulong};
use std::process::{Command, Stdio};

/// A need's name, the `REQUIRE_` variable that declares it met, and a shell command that tries it.
const NEEDS: &[(&str, &str, &str)] = &[
    ("docker", "DOCKER", "docker version"),
    (
        "compose",
        "COMPOSE",
        "docker compose ls || docker-compose ls",
    ),
    (
        "namespaces",
        "NAMESPACES",
        r#"inside "$0" network && inside mount -t tmpfs none /tmp"#,
    ),
    // Root can create them where AppArmor restricts ordinary users.
    (
        "namespaces_without_root",
        "NAMESPACES",
        r#"[ "$(id -u)" != 0 ] || nobody="setpriv --reuid=65534 --regid=65534 --clear-groups"
           $nobody unshare --map-root-user --mount --net mount -t tmpfs none /tmp"#,
    ),
    (
        "fuse",
        "FUSE",
        "inside mount -i -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 none /tmp 3<>/dev/fuse",
    ),
    // For an ordinary user, a container sees a mount only through the helper and with this setting.
    (
        "fuse_in_docker",
        "FUSE",
        r#"[ "$(id -u)" = 0 ] || { fusermount3 -V && grep ^user_allow_other /etc/fuse.conf; }"#,
    ),
    (
        "ip_netns",
        "NAMESPACES",
        "inside sh -c 'mount -t tmpfs none /run && ip netns add n &&
            ip netns exec n unshare -pf --mount-proc true'",
    ),
    ("kcat", "CLIENTS", "kcat -V"),
    ("python", "CLIENTS", "python3 -V"),
    (
        "confluent_kafka",
        "CLIENTS",
        r#""${CLIENTS_PYTHON:-python3}" -c 'import confluent_kafka'"#,
    ),
    (
        "java",
        "CLIENTS",
        r#"command -v javac && [ -d "$KAFKA_LIBS" ]"#,
    ),
    ("keytool", "CLIENTS", "command -v keytool"),
    ("openssl", "CLIENTS", "command -v openssl"),
    ("script", "CLIENTS", "command -v script"),
];

/// `inside` runs a command in new namespaces. Only root can do without a user namespace.
const PRELUDE: &str = r#"PATH=$PATH:/usr/sbin:/sbin
inside() {
    unshare --map-root-user --mount --net "$@" || unshare --mount --net "$@"
}"#;

fn main() {
    if env::args().nth(1).is_some_and(|word| word == "network") {
        std::process::exit(i32::from(!has_bridges_and_netfilter()));
    }
    for variable in ["CLIENTS_PYTHON", "KAFKA_LIBS", "DOCKER_HOST"] {
        println!("cargo:rerun-if-env-changed={variable}");
    }
    let mut found = Vec::new();
    for (name, variable, probe) in NEEDS {
        let variable = format!("REQUIRE_{variable}");
        println!("cargo:rerun-if-env-changed={variable}");
        let is_met = env::var(&variable).is_ok_and(|value| value == "1") || succeeds(probe);
        found.push(format!("{name}={}", if is_met { "" } else { &variable }));
    }
    println!("cargo:rustc-env=NEEDS={}", found.join(" "));
}

fn succeeds(probe: &str) -> bool {
    let mut shell = Command::new("timeout");
    shell.args(["30", "sh", "-c", &format!("{PRELUDE}\n{probe}")]);
    shell.args(env::current_exe());
    let status = shell.stdout(Stdio::null()).stderr(Stdio::null()).status();
    status.is_ok_and(|status| status.success())
}

/// Call it in a network namespace of its own, which then takes the bridge with it.
fn has_bridges_and_netfilter() -> bool {
    const AF_NETLINK: c_int = 16;
    const SOCK_RAW: c_int = 3;
    const NETLINK_NETFILTER: c_int = 12;
    const SIOCBRADDBR: c_ulong = 0x89a0;
    unsafe extern "C" {
        safe fn socket(domain: c_int, kind: c_int, protocol: c_int) -> c_int;
        fn ioctl(file: c_int, request: c_ulong, ...) -> c_int;
    }
    let netfilter = socket(AF_NETLINK, SOCK_RAW, NETLINK_NETFILTER);
    let name = *b"probe\0\0\0\0\0\0\0\0\0\0\0";
    // SAFETY: the kernel reads an interface's name, which has 16 bytes.
    netfilter >= 0 && unsafe { ioctl(netfilter, SIOCBRADDBR, name.as_ptr()) } == 0
}
