//! Tests of parsing a `driver.toml`, and of its error messages.

use super::*;

const WHOLE: &str = r#"
timeout-seconds = 5

[commands]
start = "up $NODE_ID"
kill = "kill -9 $(cat $NODE_ID.pid)"
pause = "kill -STOP $(cat $NODE_ID.pid)"
resume = "kill -CONT $(cat $NODE_ID.pid)"
logs = "cat $NODE_ID.log"

[[node]]
id = 3
address = "127.0.0.1:9392"

[[node]]
id = 0
address = "broker-0.example:9092"
"#;

fn parse(text: &str) -> Parsed<DriverFile> {
    DriverFile::parse(Path::new("driver.toml"), text.to_owned())
}

/// The error for the valid file with one part replaced.
fn wrong(from: &str, to: &str) -> String {
    assert!(WHOLE.contains(from), "{from}");
    let error = parse(&WHOLE.replacen(from, to, 1)).expect_err("it is refused");
    error.to_string()
}

#[test]
fn a_whole_file_offers_what_its_commands_can_undo() {
    let file = parse(WHOLE).expect("it is read");
    assert_eq!(file.limit, Duration::from_secs(5));
    let ids: Vec<u32> = file.nodes.iter().map(|node| node.id).collect();
    assert_eq!(ids, [0, 3]);
    assert_eq!(file.command(ProcessCommand::Start), Some("up $NODE_ID"));
    assert!(file.why_not(FaultKind::Kill).is_none() && file.why_not(FaultKind::Pause).is_none());
    // There is no `stop`.
    assert!(
        file.why_not(FaultKind::Stop).is_some() && file.why_not(FaultKind::Partition).is_some()
    );
}

#[test]
fn the_addresses_alone_are_a_driver() {
    let file = parse("[[node]]\nid = 1\naddress = 'a.example:9092'").expect("it is read");
    assert!(file.why_not(FaultKind::Kill).is_some());
}

#[test]
fn a_key_that_does_not_exist_is_reported_with_the_one_that_was_meant() {
    assert_eq!(
        wrong("kill = ", "kil = "),
        "driver.toml:6:1: unknown key `kil`; did you mean `kill`?"
    );
    assert_eq!(
        wrong("address = \"127", "adress = \"127"),
        "driver.toml:13:1: unknown key `adress`; did you mean `address`?"
    );
    let strange = wrong("logs = ", "volcano = ");
    assert!(
        strange.starts_with("driver.toml:9:1: unknown key `volcano`; expected one of start, stop")
    );
}

#[test]
fn every_mistake_is_reported_with_its_position_and_its_fix() {
    for (from, to, expected) in [
        (
            "start = \"up $NODE_ID\"\n",
            "",
            "driver.toml:5:8: `kill` needs `start`",
        ),
        (
            "\"cat $NODE_ID.log\"",
            "\" \"",
            "driver.toml:9:8: `logs` is empty",
        ),
        (
            "id = 0",
            "id = 3",
            "driver.toml:16:6: a second node with id 3",
        ),
        (
            "id = 0",
            "id = \"x\"",
            "driver.toml:16:6: expected a whole number",
        ),
        (
            "broker-0.example:9092",
            "broker-0.example",
            "driver.toml:17:11: `broker-0.example` is not HOST:PORT",
        ),
        (
            "broker-0.example:9092",
            "127.0.0.1:9392",
            "driver.toml:17:11: a second node at",
        ),
        (
            "timeout-seconds = 5",
            "timeout-seconds = 0",
            "driver.toml:2:19: `timeout-seconds`",
        ),
        ("[commands]", "[commands", "driver.toml:4:"),
    ] {
        let said = wrong(from, to);
        assert!(said.starts_with(expected), "{said}\nnot {expected}");
    }
    let without = parse("[commands]\nstart = \"x\"\n").expect_err("there is nobody");
    assert!(without.what.contains("[[node]]"), "{without}");
    let absent = DriverFile::read(Path::new("no-such-driver.toml")).expect_err("it is not there");
    assert!(absent.what.contains("cannot be read"), "{absent}");
}

#[test]
fn a_cut_comes_with_its_healing_and_its_measurement() {
    let read = |more: &str| {
        let text = format!("\u{feff}[commands]\naddresses = 'a'\ncut = '''b\nc'''\n{more}");
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, text.replace('\n', "\r\n")).expect("it is written");
        DriverFile::read(file.path())
    };
    let whole = "heal = 'd'\nreaches = 'e'\n[variables]\nA_B = 'f'\n";
    let file = read(whole).expect("it is whole");
    assert!(
        file.why_not(FaultKind::Partition).is_none() && file.why_not(FaultKind::OneWay).is_some()
    );
    assert_eq!(file.links().expect("it has them").cut, "b\nc");
    assert_eq!(file.variables, [("A_B".to_owned(), "f".to_owned())]);
    for (more, expected) in [
        ("", ":3:7: `cut` needs `heal`"),
        ("heal = 'd'", ":3:7: `cut` needs `reaches`"),
        (&whole.replace('_', "-"), ":8:7: `A-B` is not a valid"),
    ] {
        let why = read(more).expect_err(expected).to_string();
        assert!(why.contains(expected), "{why}");
    }
}

const EXEC: &str = r#"
[ports]
replication = 9093

[commands]
exec = "ssh $NODE_HOST"

[[node]]
id = 1
address = "a.example:19092"

[[node]]
id = 2
address = "b.example:29092"
peer-address = "10.0.0.2"
ports = { client = 9092, controller = 9094 }
"#;

#[test]
fn exec_offers_network_faults_on_each_nodes_ports() {
    let file = parse(EXEC).expect("it is read");
    assert!(file.why_not(FaultKind::HalfOpen).is_none() && file.why_not(FaultKind::Cpu).is_none());
    assert!(
        file.why_not(FaultKind::LoseUnsynced).is_some() && file.why_not(FaultKind::Kill).is_some()
    );
    let exec = file.exec.expect("it has one");
    let ports = |id, advertised| {
        let ports = exec.ports_of(id, advertised);
        [ports.client, ports.replication, ports.controller]
    };
    assert_eq!(ports(1, 19092), [19092, 9093, 9093]);
    assert_eq!(ports(2, 29092), [9092, 9093, 9094]);
    assert_eq!(exec.peer_address(2), Some("10.0.0.2"));
}

#[test]
fn mistakes_in_the_keys_of_exec_have_a_position() {
    for (from, to, expected) in [
        ("exec =", "logs =", ":2:1: `ports` needs a command `exec`"),
        (
            "replication",
            "replicaton",
            ":3:1: unknown key `replicaton`; did",
        ),
        ("9093", "0", ":3:15: expected a port"),
        (
            "10.0.0.2",
            "10.0.0.2:9093",
            ":15:16: `peer-address` is an IPv4",
        ),
        ("\n[ports]", "agent = ''\n[ports]", ":1:9: `agent` is empty"),
    ] {
        let why = parse(&EXEC.replacen(from, to, 1)).expect_err(expected);
        assert!(why.to_string().contains(expected), "{why}");
    }
}
