//! HTTP faults on the services of a target file.

use std::path::Path;

use test_needs::needs;

use crate::support::{HARNESS, LIGHT, assert_exit, healed_faults, run, stored};

/// A web server, and a second service that downloads from it all the time.
const SERVICES: &str = r#"
[[service]]
name = "web"
port = 8000
command = ["python3", "-m", "http.server", "8000"]

[[service]]
name = "reader"
command = ["python3", "-c", """
import time, urllib.request
while True:
    try:
        urllib.request.urlopen('http://{{ services.web[0].ip }}:8000/target.toml').read()
    except Exception as error:
        print(repr(error), flush=True)
    time.sleep(0.02)
"""]
"#;

/// Runs beside the broker, and uploads one numbered object after another. It ends if a connection
/// that it has had from the start is reset.
const UPLOADS: &str = r#"
[files]
"upload.py" = """
import itertools, socket, time, urllib.request
pooled = socket.create_connection(('{{ services.web[0].ip }}', 8000))
for number in itertools.count(time.time_ns()):
    pooled.send(b'x')
    try:
        url = 'http://{{ services.web[0].ip }}:8000/bucket/%d.log' % number
        urllib.request.urlopen(urllib.request.Request(url, b'', method='PUT'))
    except Exception:
        time.sleep(0.05)
"""
"#;

#[needs(namespaces, fuse, python)]
#[test]
fn a_broker_is_killed_before_a_request_reaches_its_object_store() {
    let dir = tempfile::tempdir().expect("temp dir");
    let file = crate::target_file::write(dir.path(), Path::new(HARNESS), None);
    let script = "python3 {{ config }}/upload.py & exec \"$0\" \"$@\"";
    let wrapped = format!("entrypoint = ['sh', '-c', '{script}', ");
    let text = std::fs::read_to_string(&file).expect("a file");
    let text = text.replacen("entrypoint = [", &wrapped, 1) + UPLOADS + SERVICES;
    std::fs::write(&file, text).expect("written");
    let faults = "[run]\ntime = 4\n\
         [[fault]]\nat-ms = 500\nfor-ms = 1_000\nkind = 'park-at-point'\npark-ms = 100\n\
         points = ['PUT *']\n\
         [[fault]]\nat-ms = 2_000\nfor-ms = 300\nkind = 'kill-at-point'\nwithin-ms = 10_000\n\
         points = ['PUT /bucket/N.log']\n";
    let schedule = dir.path().join("faults.toml");
    let out = dir.path().join("results");
    std::fs::write(&schedule, faults).expect("written");
    let file = file.display();
    let schedule = schedule.display();
    let flags = format!("{LIGHT} --brokers 1 --target {file} --schedule {schedule} --no-restart");
    assert_exit(&run(&flags, &out), 0, "Valid");

    let executed = &stored(&out, "schedule.json")["executed"];
    let parked = &executed[0]["measured"]["verified"]["parked"]["PUT /bucket/N.log"];
    assert!(parked.as_u64() > Some(0), "{executed}");
    let path = executed[1]["measured"]["about"]["path"].as_str();
    let logs = logs_of(&out);
    assert!(logs.contains("\"PUT /bucket/"), "{logs}");
    assert!(!logs.contains(path.expect("the object")), "{path:?}");
}

pub fn logs_of(out: &Path) -> String {
    let logs = std::fs::read_dir(out.join("latest/brokers")).expect("logs");
    let read = |log: std::fs::DirEntry| std::fs::read_to_string(log.path()).ok();
    logs.flatten().filter_map(read).collect()
}

#[needs(namespaces, python)]
#[test]
fn each_kind_reaches_the_client_and_counts_only_where_it_hit_a_request() {
    let dir = tempfile::tempdir().expect("temp dir");
    let file = crate::target_file::write(dir.path(), Path::new(HARNESS), None);
    std::fs::write(
        &file,
        std::fs::read_to_string(&file).expect("a file") + SERVICES,
    )
    .expect("written");
    let faults = [
        "kind = 'http-error'\nstatus = 503\nmethod = 'GET'\npath = '/*.toml'",
        "kind = 'http-drop-response'\ntarget = { role = 'service', name = 'web' }",
        "kind = 'http-delay-request'\ndelay-ms = 10",
        "kind = 'http-slow-body'\ndelay-ms = 100",
        "kind = 'http-cut-body'",
        "kind = 'http-error'\nstatus = 500\nmethod = 'PUT'",
    ];
    let mut text = "[run]\ntime = 12\n".to_owned();
    for (at_ms, fault) in (500..).step_by(1_800).zip(faults) {
        text += &format!("[[fault]]\nat-ms = {at_ms}\nfor-ms = 1_500\npercent = 100\n{fault}\n");
    }
    let (schedule, out) = (dir.path().join("faults.toml"), dir.path().join("results"));
    std::fs::write(&schedule, text).expect("written");
    let (file, schedule) = (file.display(), schedule.display());
    let flags = format!("{LIGHT} --target {file} --schedule {schedule} --no-restart");
    assert_exit(
        &run(&flags, &out),
        0,
        "(cut-off HTTP transfer) took effect on web",
    );
    assert_eq!(healed_faults(&out).len(), 5);
    let skipped = &stored(&out, "schedule.json")["executed"][5]["skipped"];
    assert_eq!(skipped, "no PUT request arrived");
    let logs = logs_of(&out);
    for error in ["HTTPError 503", "RemoteDisconnected", "IncompleteRead"] {
        assert!(logs.contains(error), "{error}");
    }
    assert!(!logs.contains("HTTPError 500"));
}
