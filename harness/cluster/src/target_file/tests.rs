//! Tests of parsing and rendering target files.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use nemesis_core::FaultKind;

use super::*;
use crate::runtime::KAFKA_IMAGE;
use crate::target::{DurabilityName, Setting};

const PORTS: &str = "ports.client = 9092\n";

fn parse(text: &str) -> Result<TargetCluster, String> {
    let file = TargetFile::parse(Path::new("my.toml"), text);
    file.map(TargetCluster::new).map_err(|it| it.to_string())
}

fn settings(all: &[(&str, &str)]) -> Vec<Setting> {
    all.iter()
        .map(|(k, v)| ((*k).into(), (*v).into()))
        .collect()
}

/// Renders the second of three brokers.
fn second(cluster: &TargetCluster, settings: &[Setting]) -> Result<Launch, String> {
    let instance = |index: u8| Instance {
        id: index.into(),
        index: index.into(),
        ip: Ipv4Addr::new(10, 0, 0, index),
    };
    let instances = BTreeMap::from([("broker".to_owned(), (1..=3).map(instance).collect())]);
    let site = Site {
        process: &cluster.file.broker,
        instance: instance(2),
        instances: &instances,
        advertised: ([127, 0, 0, 1], 4000).into(),
        data: &["/my data".to_owned()],
        config: CONTAINER_CONFIG,
        in_container: cluster.file.has_image(),
        is_upgraded: false,
        image: None,
        settings,
    };
    cluster.render(&site).map_err(|error| error.to_string())
}

#[test]
fn apache_kafka_is_an_ordinary_target_file() {
    let mut cluster = TargetCluster::new(TargetFile::kafka().unwrap());
    cluster.durability = DurabilityName::Fsync;
    let launch = second(&cluster, &settings(&[("replica.lag.time.max.ms", "9")])).unwrap();
    assert_eq!(launch.image.as_deref(), Some(KAFKA_IMAGE));
    let lines = Vec::from_iter(launch.files["/etc/harness/server.properties"].lines());
    for expected in [
        "node.id=2",
        "controller.quorum.voters=1@10.0.0.1:9094,2@10.0.0.2:9094,3@10.0.0.3:9094",
        "advertised.listeners=CLIENT://127.0.0.1:4000,REPLICATION://10.0.0.2:9093",
        "log.flush.interval.messages=1",
    ] {
        assert!(lines.contains(&expected), "no {expected} in {lines:#?}");
    }
    assert_eq!(lines.last(), Some(&"replica.lag.time.max.ms=9"));
    let (_, version) = KAFKA_IMAGE.split_once(':').unwrap();
    let pom = include_str!("../../../../targets/kafka/pom.xml");
    assert!(pom.contains(&format!("<kafka.version>{version}</kafka.version>")));
}

#[test]
fn every_shipped_target_file_renders() {
    let targets = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../targets");
    let dirs = targets.read_dir().unwrap().flatten();
    let files = dirs
        .flat_map(|dir| dir.path().read_dir())
        .flatten()
        .flatten();
    let is_target = |path: &PathBuf| {
        let text = std::fs::read_to_string(path).unwrap_or_default();
        path.extension().is_some_and(|it| it == "toml") && text.contains("\nports")
    };
    let paths = Vec::from_iter(files.map(|file| file.path()).filter(is_target));
    assert!(paths.len() >= 3, "{paths:?}");
    for path in paths {
        let cluster = TargetCluster::new(TargetFile::read(&path).unwrap());
        cluster
            .check(3, cluster.file.has_image(), None, &[])
            .unwrap();
    }
}

#[test]
fn the_second_release_replaces_only_what_it_names() {
    let file = "image = 'a:1'\ncommand = ['b']\nenv = { A = 1, B = 1 }\n[upgrade]\nenv.B = 2\n";
    let second = |more: &str, first: Option<&str>, flag: Option<&str>| {
        let mut cluster = parse(&format!("{PORTS}{file}{more}")).unwrap();
        (cluster.upgrades, cluster.upgrade_image) = (true, flag.map(str::to_owned));
        let [old, new] = &cluster.rehearse(1, true, first, &[]).unwrap()[..] else {
            panic!("two releases");
        };
        assert_eq!(
            (&*old.env["B"], &*new.env["B"], &*new.env["A"]),
            ("1", "2", "1")
        );
        assert_eq!(new.command, ["b"]);
        [old, new].map(|it| it.image.clone().unwrap())
    };
    assert_eq!(second("", Some("a:0"), None), ["a:0", "a:0"]);
    assert_eq!(second("image = 'a:2'", Some("a:0"), None), ["a:0", "a:2"]);
    assert_eq!(second("image = 'a:2'", None, Some("a:3")), ["a:1", "a:3"]);
    let why = parse(&format!("{PORTS}{file}comand = ['c']")).unwrap_err();
    assert!(
        why.starts_with("my.toml:7:1") && why.contains("`command`"),
        "{why}"
    );
}

#[test]
fn the_broker_that_is_added_to_apache_kafka_is_no_voter() {
    let mut cluster = TargetCluster::new(TargetFile::kafka().unwrap());
    cluster.adds_broker = true;
    let launches = cluster.rehearse(3, true, None, &[]).unwrap();
    let file = |at: usize| &launches[at].files["/etc/harness/server.properties"];
    assert!(file(2).contains("process.roles=broker,controller\n"));
    assert!(file(3).contains("process.roles=broker\nnode.id=4\n"));
    assert!(!file(3).contains("4@") && !file(3).contains("CONTROLLER://"));
    assert_eq!(
        launches[3].tasks[&Task::Decommission][3..],
        ["decommission", "4"]
    );
}

#[test]
fn values_stay_text() {
    let command = r#"command = ["b", "{{ data }}", "{{ settings | arguments('-{key}={value}') }}",
        "{% if secure %}--tls{% endif %}", "", 7, "{{ peers | commas('{id}@{ip}') }}"]"#;
    let cluster = parse(&format!("{PORTS}{command}")).unwrap();
    let awkward = "a b; $(date) {{ ip }} {key}\n'";
    let launch = second(&cluster, &settings(&[("x", awkward), ("y", "1")])).unwrap();
    let (x, peers) = (format!("-x={awkward}"), "1@10.0.0.1,3@10.0.0.3");
    assert_eq!(
        launch.command,
        ["b", "/my data", &x, "-y=1", "", "7", peers]
    );
    let secret = settings(&[("ssl.key.password", "correct-horse")]);
    assert!(
        second(&cluster, &secret)
            .unwrap_err()
            .contains("is a secret")
    );
    harness_base::secrets::remember_confidential("vendor.login", "Dugong61");
    let of_file = settings(&[("vendor.login", "Dugong61")]);
    assert!(
        second(&cluster, &of_file)
            .unwrap_err()
            .contains("may be one")
    );

    let script = |text| parse(&format!("{PORTS}command = ['/bin/sh', '-ec', {text}]")).unwrap();
    let why = second(&script("'b {{ data }}'"), &[]).unwrap_err();
    assert!(
        why.contains("my.toml:2:") && why.contains("the shell would"),
        "{why}"
    );
    for other in [
        "command = ['bash', '-c', '-o', 'pipefail', '--', 'b {{ data }}']",
        "command = ['b']\nfiles.start = \"#!/usr/bin/env bash\\nb {{ data }}\"",
    ] {
        let why = second(&parse(&format!("{PORTS}{other}")).unwrap(), &[]).unwrap_err();
        assert!(why.contains("the shell would"), "{why}");
    }
    let launch = second(&script(r#"'b {{ id }} "$0"', '{{ data }}'"#), &[]).unwrap();
    assert_eq!(launch.command[2..], ["b 2 \"$0\"", "/my data"]);
}

#[test]
fn a_mistake_has_its_line_and_a_suggestion() {
    let assert_refused = |text: &str, place: &str, advice: &str| {
        let check = |it: TargetCluster| it.check(3, false, None, &[]).map_err(|e| e.to_string());
        let why = parse(text).and_then(check).expect_err(text);
        assert!(why.starts_with(&format!("my.toml:{place}: ")), "{why}");
        assert!(why.contains(advice), "{why}");
    };
    assert_refused("command = ['b']", "1:1", "ports.client = 9092");
    #[rustfmt::skip]
    let cases = [
        ("imgae = 'x'", "3:1", "did you mean `image`?"),
        ("ports.replicaton = 1", "3:7", "did you mean `replication`?"),
        ("ports.admin = 70000", "3:15", "from 1 to 65535"),
        ("init = 'b --format'", "3:8", "expected a list such as"),
        ("init = ['{{ adverticed }}']", "3:13", "did you mean `advertised`?"),
        ("init = ['{{ ports.clent }}']", "3:13", "did you mean `client`?"),
        ("init = ['--id={id}']", "3:15", "two braces"),
        ("init = ['{{ env.NOT_SET_ANYWHERE }}']", "3:13", "is not set"),
        ("init = [\"{{ peers | commas('{host}') }}\"]", "3:10", "but {id}, {index}, {ip}"),
        ("files.a = '''\nx\n{{ id }\n'''", "5:1", "`{{ id }}`"),
        ("files.a = '''\nip\nx={{ ipp }}'''", "5:6", "did you mean `ip`?"),
        ("files.a.conf = 'x'", "3:7", "needs quotes"),
        ("files.'../a' = 'x'", "3:7", "without `..`"),
        ("files.'/etc/a' = 'x'", "3:18", "needs a container"),
        ("[env]\ndata = ['/d']", "4:1", "move it above"),
        ("data = ['d']", "3:9", "absolute path"),
        ("timers.lag = [9, 1]", "3:14", "the smaller one first"),
        ("timers.lag.ms = [1, 9]", "3:8", "a name in quotes"),
        ("durability = 'fsnyc'", "3:14", "did you mean `fsync`?"),
        ("[[service]]\ncommand = ['z']", "3:1", "needs a `name`"),
        ("[[service]]\nname = 'zk'", "3:1", "neither an `image` nor a `command`"),
        ("init = ['{{ brokers.ip }}']", "3:13", "`brokers` has no `ip`"),
        ("init = ['{{ data_dirs[2] }}']", "3:10", "lists that count from 0"),
        ("init = ['{{ services.zk }}']", "3:13", "`services` has no `zk`"),
    ];
    for (rest, place, advice) in cases {
        assert_refused(&format!("{PORTS}command = ['b']\n{rest}"), place, advice);
    }
}

#[test]
fn a_file_saved_on_windows_renders_the_same() {
    let text = format!("{PORTS}command = ['b']\nfiles.a = '''\nid={{{{ id }}}}\n'''\n");
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), windows).unwrap();
    let cluster = TargetCluster::new(TargetFile::read(file.path()).unwrap());
    let launch = second(&cluster, &[]).unwrap();
    assert_eq!(launch.files["/etc/harness/a"], "id=2\n");
}

#[test]
fn a_broker_without_storage_is_never_restarted() {
    let file = parse(&format!("{PORTS}command = ['b']\nkeeps-data = false"))
        .unwrap()
        .file;
    for kind in [FaultKind::Kill, FaultKind::Stop, FaultKind::LoseUnsynced] {
        assert!(file.why_not(kind).unwrap().contains("keeps-data"), "{kind}");
    }
    assert_eq!(file.why_not(FaultKind::Pause), None);
}

#[test]
fn a_restart_delay_must_be_below_30_seconds() {
    let with = |delay| {
        parse(&format!(
            "{PORTS}command = ['b']\nrestart-delay-seconds = {delay}"
        ))
    };
    assert!(with(29.5).is_ok());
    let error = with(30.0).map(drop).unwrap_err().to_string();
    assert!(error.contains("must be below 30"), "{error}");
}

#[test]
fn a_template_beyond_a_limit_is_refused_with_its_line() {
    let loops =
        |body: &str| "{% for a in range(99999) %}".repeat(2) + body + &"{% endfor %}".repeat(2);
    for template in [
        format!("{{{{ id{} }}}}", " ~ id".repeat(100_000)),
        loops(""),
        loops(&"x".repeat(1_000)),
        "{% set a = ip %}".to_owned() + &"{% set a = a ~ a %}".repeat(40),
        "{{ ip | indent(99999999999, true) }}".to_owned(),
    ] {
        let cluster = parse(&format!("{PORTS}command = ['run', '{template}']"));
        let why = cluster
            .and_then(|it| second(&it, &[]))
            .map(drop)
            .unwrap_err();
        assert!(why.len() < 1_000, "{}", why.len());
        assert!(
            why.contains("my.toml:2") && why.contains("more than the limit of"),
            "{why}"
        );
    }
}

#[test]
fn a_file_is_parsed_again_after_an_edit_or_under_another_path() {
    let folder = tempfile::tempdir().unwrap();
    let write_and_read = |name: &str, brokers: u32| {
        let path = folder.path().join(name);
        let text = format!("{PORTS}command = ['broker']\nbrokers = {brokers}\n");
        std::fs::write(&path, text).unwrap();
        TargetFile::read(&path)
    };
    assert_eq!(write_and_read("a.toml", 1).unwrap().brokers, Some(1));
    assert_eq!(write_and_read("a.toml", 2).unwrap().brokers, Some(2));
    assert_eq!(write_and_read("b.toml", 2).unwrap().name, "b");
    assert!(write_and_read("b.toml", 0).is_err());
}

#[test]
fn an_expected_exit_needs_its_code_and_its_line_near_the_end_of_the_output() {
    let file = |keys: &str| {
        parse(&format!(
            "command = ['b']\n{PORTS}[[expected-exit]]\n{keys}"
        ))
    };
    let cluster = file("code = 1\nlog = 'is * fenced'").unwrap();
    let exit = &cluster.file.expected_exits[0];
    let output = "ERROR The log is now fenced.\n\tat Storage.append\n";
    assert!(exit.covers(Some(1), output));
    assert!(!exit.covers(Some(2), output));
    assert!(!exit.covers(Some(1), "ERROR Out of memory.\n"));
    assert!(!exit.covers(Some(1), &format!("{output}{}", "later\n".repeat(300))));

    for (keys, error) in [
        ("", "would hide every crash"),
        ("log = '*'", "matches every line"),
        ("cod = 1", "did you mean `code`"),
    ] {
        let found = file(keys).expect_err("an error");
        assert!(
            found.starts_with("my.toml:") && found.contains(error),
            "{found}"
        );
    }
}
