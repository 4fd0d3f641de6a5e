//! Faults whose commands succeed, but which miss the system under test. No such run is valid.
//!
//! The other families have such a test beside their other ones: `driver.rs` for processes,
//! `points.rs` for points, and the simulated `requests.rs`, `chains.rs` and `reassignments.rs`.

use std::process::{Command, Stdio};

use harness_cluster::runtime::RuntimeKind;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use test_needs::needs;

use crate::support::{assert_exit, harness, healed_faults, stored, stored_text, until};
use crate::target::Target;

const VACUOUS: i32 = 3;
const INFRASTRUCTURE: i32 = 5;

#[needs(namespaces, fuse)]
#[tokio::test]
async fn a_power_loss_of_an_unused_disk_is_skipped_and_the_run_names_the_mistake() {
    let target = Target::new(RuntimeKind::Namespaces).await;
    target.edit("--data-dir={{ data }}", "--data-dir={{ here }}/{{ id }}");
    target.assert_run(&target.power_loss(), INFRASTRUCTURE, "let `data` name");
    let first = &stored(&target.out(), "schedule.json")["executed"][0];
    let why = first["skipped"].as_str().expect("it is skipped");
    assert!(why.contains("has written no file to its disk"), "{why}");
}

#[needs(namespaces)]
#[tokio::test]
async fn a_new_disk_in_place_of_an_unused_one_names_the_mistake() {
    let target = Target::new(RuntimeKind::Namespaces).await;
    target.edit("--data-dir={{ data }}", "--data-dir={{ here }}/{{ id }}");
    let flags = target.one_fault("kind = 'new-disk'\ntarget = { role = 'node', node = 2 }");
    target.assert_run(&flags, INFRASTRUCTURE, "check that `data` names");
}

#[needs(namespaces)]
#[tokio::test]
async fn a_network_fault_that_only_the_probes_would_meet_is_skipped() {
    let target = Target::new(RuntimeKind::Namespaces).await;
    let flags = target.one_fault(
        "kind = 'impair'\nlink = 'latency'\ndelay-ms = 50\njitter-ms = 0\n\
         target = { role = 'service', name = 'store' }",
    );
    target.assert_run(&flags, VACUOUS, "no packet of the cluster met its rules");
}

#[needs(namespaces)]
#[tokio::test]
async fn memory_that_no_broker_lacks_misses_its_target() {
    let target = Target::new(RuntimeKind::Namespaces).await;
    let flags = target.one_fault(
        "kind = 'pressure'\nthreads-per-cpu = 0\nmib = 16\ntarget = { role = 'node', node = 2 }",
    );
    target.assert_run(&flags, VACUOUS, "broker 2 had enough memory");
}

#[needs(namespaces)]
#[tokio::test]
async fn an_upgrade_to_the_same_release_misses_its_target() {
    let target = Target::new(RuntimeKind::Namespaces).await;
    target.edit("[[service]]", "[upgrade]\nenv = {}\n\n[[service]]");
    let flags = target.one_fault("kind = 'upgrade'\ntarget = { role = 'node', node = 2 }");
    target.assert_run(&flags, VACUOUS, "broker 2 runs the same release as before");
    let history = stored_text(&target.out(), "history.jsonl");
    assert!(history.contains(r#""side-effects":["shutdown"]"#));
}

/// Like nginx, it refuses plaintext with a status. Its client ends if a connection is reset.
const TLS_SERVICE: &str = r#"
[[service]]
name = "s3"
port = 8000
command = ["python3", "-c", """
import socketserver
class Handler(socketserver.BaseRequestHandler):
    def handle(self):
        while data := self.request.recv(999):
            self.request.sendall(data if data[0] == 22 else b'HTTP/1.1 400 Bad Request\\r\\n\\r\\n')
socketserver.ThreadingTCPServer(('0.0.0.0', 8000), Handler).serve_forever()
"""]

[[service]]
name = "client"
command = ["python3", "-c", """
import socket, time
connection = socket.create_connection(('{{ services.s3[0].ip }}', 8000))
while connection.sendall(bytes([22, 3, 1])) or connection.recv(9):
    time.sleep(0.05)
print('Error: closed')
"""]
"#;

#[needs(namespaces, python)]
#[tokio::test]
async fn an_http_fault_on_a_tls_port_is_skipped_and_resets_nothing() {
    let target = Target::new(RuntimeKind::Namespaces).await;
    target.edit("[[service]]", &format!("{TLS_SERVICE}[[service]]"));
    let flags = target.one_fault(
        "kind = 'http-drop-response'\npercent = 100\ntarget = { role = 'service', name = 's3' }",
    );
    target.assert_run(&flags, VACUOUS, "port 8000 speaks TLS");
    assert_eq!(stored_text(&target.out(), "brokers/client-1.log"), "");
}

/// The test plays the container engine: it runs the service outside the command's processes.
#[needs(kcat)]
#[test]
fn a_kill_of_a_command_that_only_launches_the_application_is_skipped() {
    use std::os::unix::process::CommandExt as _;
    let dir = tempfile::tempdir().expect("temp dir");
    let dir = dir.path();
    let file = "input.topic = 'orders'\noutput.list = 'cat store'";
    std::fs::write(dir.join("a.toml"), file).expect("written");
    let faults = "[run]\ntime = 2\n[[fault]]\nat-ms = 500\nfor-ms = 500\nkind = 'application-kill'";
    std::fs::write(dir.join("faults.toml"), faults).expect("written");
    let mut command = harness(
        "exec --runtime local --brokers 1 --schedule faults.toml --application a.toml --out . \
         --messages 100 --input-rate 50 --no-restart --compare-replicas off -- sh -c",
    );
    command.arg("echo $KAFKA_BOOTSTRAP_SERVERS >new; mv new address; exec sleep 999");
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let run = command.current_dir(dir).spawn().expect("it starts");

    until("the command's start", || dir.join("address").exists());
    let script = "kcat -b $(cat address) -q -u -C -o beginning -t orders | \
                  grep --line-buffered . >store";
    let mut service = Command::new("sh");
    service.args(["-c", script]).process_group(0);
    let mut service = service.current_dir(dir).spawn().expect("it starts");
    let output = run.wait_with_output().expect("it ends");
    let _ = killpg(Pid::from_raw(service.id().cast_signed()), Signal::SIGKILL);
    service.wait().expect("it ends");

    assert_exit(&output, VACUOUS, "only launches the application");
    assert!(healed_faults(dir).is_empty());
}
