//! Brokers of a target file that are built differently: they exit by design, format their disks
//! when they start, or connect to what they advertise.

use std::io::{BufRead as _, BufReader};
use std::process::{Output, Stdio};

use harness_cluster::runtime::RuntimeKind;
use test_needs::needs;

use crate::support::{LIGHT, assert_exit, harness, healed_faults, stored_text};
use crate::target::Target;

const STALLED: i32 = 4;
/// Ends a broker when its file appears.
const EXITS_ON_REQUEST: &str = "run() { \"$@\" & \
    until rm {{ here }}/exit-{{ id }} 2>/dev/null; do sleep 0.05; done; \
    echo fenced by its successor; exit 7; }; run";
/// Its healing is measured by connecting to broker 2.
const LATENCY: &str = "kind = 'impair'\nlink = 'latency'\ndelay-ms = 10\njitter-ms = 0\n\
                       target = { role = 'node', node = 2 }";

/// Lets broker 2 exit when the harness prints `cue`.
async fn run_with_exit(fault: &str, cue: &str, expected: &str) -> (Target, Output) {
    let target = Target::new(RuntimeKind::Namespaces).await;
    target.wrap(EXITS_ON_REQUEST);
    // With a service, any broker may exit during a network fault.
    let text = std::fs::read_to_string(&target.file).expect("a file");
    let (without_service, _) = text.split_once("[[service]]").expect("a service");
    let text = format!("{without_service}[[expected-exit]]\n{expected}\n");
    std::fs::write(&target.file, text).expect("written");

    let mut command = harness(&format!("{LIGHT} {}", target.one_fault(fault)));
    command.arg("--target").arg(&target.file);
    command.arg("--out").arg(target.out());
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut run = command.spawn().expect("it starts");
    let mut printed = String::new();
    for line in BufReader::new(run.stderr.take().expect("piped")).lines() {
        let line = line.expect("text");
        if line.contains(cue) {
            std::fs::write(target.file.with_file_name("exit-2"), "").expect("written");
        }
        printed += &format!("{line}\n");
    }
    let mut output = run.wait_with_output().expect("it ends");
    output.stderr = printed.into_bytes();
    (target, output)
}

#[needs(namespaces)]
#[tokio::test]
async fn a_broker_is_started_again_after_an_expected_exit() {
    let (target, output) = run_with_exit(
        LATENCY,
        "took effect",
        "code = 7\nlog = 'fenced by*successor'",
    )
    .await;
    assert_exit(&output, 0, "broker 2 exited as its target file expects");
    let history = stored_text(&target.out(), "history.jsonl");
    assert!(history.contains("\"expected-exit\"") && history.contains("\"broker-returned\""));
}

#[needs(namespaces)]
#[tokio::test]
async fn any_other_exit_fails_the_run_and_does_not_hold_up_the_healing() {
    let (target, output) =
        run_with_exit(LATENCY, "took effect", "code = 7\nlog = 'out of disk'").await;
    assert_exit(
        &output,
        STALLED,
        "broker 2 exited unexpectedly (exit code 7)",
    );
    assert_eq!(healed_faults(&target.out()), ["impair"]);
    let history = stored_text(&target.out(), "history.jsonl");
    assert_eq!(history.matches("\"broker-exit\"").count(), 1);
}

#[needs(namespaces, fuse)]
#[tokio::test]
async fn what_a_broker_formats_at_its_start_survives_an_early_power_loss() {
    let target = Target::new(RuntimeKind::Namespaces).await;
    target.edit("--data-dir={{ data }}", "--data-dir={{ data }}/log");
    target.wrap(
        "mkdir \"$DATA.once\" && echo 1 >\"$DATA/format\"; test -s \"$DATA/format\" || exit 9; exec",
    );
    target.assert_run(&target.power_loss(), 0, "Valid");
}

#[needs(namespaces)]
#[tokio::test]
async fn a_broker_reaches_its_advertised_address_while_clients_use_a_proxy() {
    let target = Target::new(RuntimeKind::Namespaces).await;
    let connect = "exec 3<>/dev/tcp/{{ advertised_host }}/{{ advertised_port }}";
    target.edit(
        "entrypoint = [",
        &format!("ready = ['bash', '-c', '{connect}']\nentrypoint = ["),
    );
    let flags = target.one_fault(
        "kind = 'wire'\nwire = 'drop-response'\nrequest = 'produce'\nlinger-ms = 0\npercent = 20",
    );
    target.assert_run(&flags, 0, "Valid");
    assert_eq!(healed_faults(&target.out()), ["wire"]);
}

#[needs(namespaces)]
#[tokio::test]
async fn a_rolling_restart_does_not_hide_the_exit_of_a_broker_before_its_turn() {
    let fault = "kind = 'rolling-restart'\norder = [1, 3, 2]\ndown-ms = 1_000";
    let (_, output) = run_with_exit(fault, "main phase", "code = 1").await;
    assert_exit(&output, STALLED, "broker 2 exited unexpectedly");
}
