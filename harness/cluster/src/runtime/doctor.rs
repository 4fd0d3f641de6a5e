//! The checks of `harness doctor`: what works on this machine, and how to get what is missing. Each
//! check tries the operation, instead of relying on version numbers.

use std::process::Command;

use nemesis_core::Platform;

use super::{RuntimeKind, disks, docker};

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    Good,
    /// Missing, but the finding names an alternative.
    Missing,
    /// Missing, and no run is possible.
    Needed,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The subject of the check (`docker`, `namespaces`, `cargo`, ...).
    pub what: &'static str,
    pub health: Health,
    /// What was found, or what is missing and how to get it.
    pub detail: String,
    /// What needs it.
    pub for_what: &'static str,
}

/// Runs all checks.
pub async fn examine() -> Vec<Finding> {
    let finding = |what, result: Result<String, String>, for_what| Finding {
        what,
        health: result.as_ref().map_or(Health::Missing, |_| Health::Good),
        detail: result.unwrap_or_else(|why| why),
        for_what,
    };
    let mut findings = Vec::new();
    for kind in RuntimeKind::ALL {
        if let Some((for_what, check)) = kind.definition().doctor {
            findings.push(finding(kind.name(), check().await, for_what));
        }
    }
    if findings.iter().all(|it| it.health == Health::Missing) {
        for runtime in &mut findings {
            runtime.health = Health::Needed;
        }
    }
    findings.extend([
        finding(
            "cargo",
            version("CARGO", "cargo", "install Rust: https://rustup.rs"),
            "building from source",
        ),
        finding(
            "C compiler",
            version("CC", "cc", "Debian: sudo apt install build-essential"),
            "building from source: linking, and librdkafka",
        ),
        finding("cores", cores(), "running three brokers and their clients"),
        finding("netfilter queue", netfilter(), "--nemesis delay-watermark"),
        finding(
            "FUSE",
            fuse(Platform::Namespaces),
            "disk faults, such as --nemesis lose-unsynced",
        ),
        finding("clocks", clocks().await, "--target kafka --nemesis clock"),
        finding(
            "FUSE, docker",
            fuse(Platform::Docker),
            "disk faults in containers",
        ),
    ]);
    findings
}

/// The first line of a program's `--version`.
fn version(variable: &str, default: &str, advice: &str) -> Result<String, String> {
    let program = std::env::var_os(variable).unwrap_or_else(|| default.into());
    let missing = |why: String| Err(format!("{}: {why}; {advice}", program.to_string_lossy()));
    match Command::new(&program).arg("--version").output() {
        Ok(output) if output.status.success() => {
            let text = String::from_utf8_lossy(&output.stdout);
            Ok(text.lines().next().unwrap_or_default().to_owned())
        }
        Ok(output) => missing(output.status.to_string()),
        Err(error) => missing(error.to_string()),
    }
}

fn cores() -> Result<String, String> {
    let count = std::thread::available_parallelism().map_or(1, usize::from);
    if count >= 2 {
        return Ok(count.to_string());
    }
    let detail = "1: runs are slow, and a busy machine can look like a fault; use at least 2";
    Err(detail.to_owned())
}

/// NFQUEUE appears in `/proc` once its module is loaded, which may happen only on first use.
fn netfilter() -> Result<String, String> {
    if std::path::Path::new("/proc/net/netfilter/nfnetlink_queue").exists() {
        return Ok("supported by the kernel".to_owned());
    }
    let detail = "not loaded (the kernel may load it on first use; otherwise run: sudo modprobe \
                  nfnetlink_queue xt_NFQUEUE); every other fault works without it";
    Err(detail.to_owned())
}

fn fuse(platform: Platform) -> Result<String, String> {
    disks_possible_on(platform)
        .map(|()| "supported by the kernel, and accessible to this user".to_owned())
        .map_err(|why| format!("{why}; simulated disk faults work without it"))
}

async fn clocks() -> Result<String, String> {
    let found = docker::clocks::examine().await;
    found.map_err(|why| format!("{why}; simulated clock faults work without it"))
}

/// Why brokers of this runtime cannot get fault-injecting disks here, if they cannot.
pub fn disks_possible_on(platform: Platform) -> Result<(), String> {
    match platform {
        Platform::Docker => super::docker::disks_possible(),
        _ => disks::possible_on(platform),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn every_finding_says_what_it_is_for_and_what_to_do() {
        let findings = examine().await;
        assert!(findings.len() >= 7);
        for finding in findings {
            assert!(!finding.detail.is_empty() && !finding.for_what.is_empty());
            let explained = matches!(finding.health, Health::Good) || finding.detail.len() > 20;
            assert!(explained, "{finding:?}");
        }
    }

    #[test]
    fn a_missing_program_comes_with_advice() {
        let found = version("NO_SUCH_VARIABLE", "no-such-program", "get it somewhere");
        assert!(found.unwrap_err().ends_with("get it somewhere"));
    }
}
