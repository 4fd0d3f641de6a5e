//! Applications as an application file describes them, and faults that a test orders. The services
//! are shell scripts around kcat. `ci/nightly applications` hunts those of `tests/services`.

use std::path::Path;
use std::process::{Command, Output};

use serde_json::json;
use tempfile::tempdir;
use test_needs::needs;

use crate::support::{assert_exit, harness, stored, stored_text};
use crate::verdicts::Broker;

const QUICK: &str = "--nemesis none --time 1 --messages 100 --no-restart --compare-replicas off";
const LOCAL: &str = "--runtime local --brokers 1 --recovery-limit 12";
const READ: &str = "kcat -b $KAFKA_BOOTSTRAP_SERVERS -q -u -C -o beginning -t orders";
/// kcat's producer waits for a full buffer of input, so each few lines get their own.
const WRITE: &str = "split -l 9 --filter='kcat -b $KAFKA_BOOTSTRAP_SERVERS -P -t invoices'";
const ORDERS: &str = r#"
input.topic = "orders"
input.value = '{"v": 2, "id": {{ id }}, "state": "{{ "new" if id % 10 else "cancelled" }}"}'
"#;

fn command(words: &str, dir: &Path, file: &str, script: &str) -> Command {
    std::fs::write(dir.join("a.toml"), file).expect("written");
    let mut command = harness(&format!("{words} --application a.toml --out ."));
    command.current_dir(dir).args(["--", "sh", "-c", script]);
    command
}

fn exec(flags: &str, dir: &Path, file: &str, script: &str) -> Output {
    let mut command = command(
        &format!("exec {QUICK} --input-rate 50 {flags}"),
        dir,
        file,
        script,
    );
    command.output().expect("the binary runs")
}

#[needs(kcat)]
#[test]
fn a_service_is_checked_as_described_and_a_wrong_description_is_no_finding() {
    let (dir, script) = (
        tempdir().unwrap(),
        format!("{READ} | grep --line-buffered new | {WRITE}"),
    );
    let file = |more| format!("{ORDERS}output.topic = 'invoices'\n{more}");
    let output = exec(
        LOCAL,
        dir.path(),
        &file("output.id.json = '/order'"),
        &script,
    );
    assert_exit(
        &output,
        5,
        r#"its set-up is wrong: the output `{"v": 2, "id": "#,
    );
    let flags = format!("{LOCAL} --response-limit 3");
    let output = exec(&flags, dir.path(), &file("output.id.json = '/id'"), &script);
    assert_exit(
        &output,
        5,
        r#"the input `{"v": 2, "id": 10, "state": "cancelled"}` has no output"#,
    );
    assert_eq!(stored(dir.path(), "verdict.json")["anomalies"], json!({}));
}

#[needs(kcat)]
#[test]
fn a_sink_is_judged_by_its_list() {
    let dir = tempdir().unwrap();
    let file = |list| {
        let filter = r#"input.filtered = 'value.state == "cancelled"'"#;
        format!(
            "{ORDERS}{filter}\nenv.STORE = '{{{{ dir }}}}/store'\noutput = {{ id.json = '/id', list = '{list}' }}"
        )
    };
    let script = format!(r#"{READ} | grep --line-buffered new >>"$STORE""#);
    let output = exec(LOCAL, dir.path(), &file("cat $STORE"), &script);
    assert_exit(
        &output,
        0,
        "more needed no output. The harness's own messages: ",
    );
    let lossy = format!(r#"{READ} | grep --line-buffered new | sed -u '/: 191,/d' >>"$STORE""#);
    let words = format!(
        "exec {LOCAL} --input-rate 50 {}",
        QUICK.replace("--time 1", "--time 5")
    );
    let mut command = command(&words, dir.path(), &file("cat $STORE"), &lossy);
    assert_exit(&command.output().unwrap(), 1, "Input 191 at offset");
    let quoted = r#"Input 191, the first without an output, was `{\"v\": 2, \"id\": 191,"#;
    assert!(stored_text(dir.path(), "verdict.json").contains(quoted));
}

#[needs(kcat)]
#[test]
fn a_list_that_fails_hangs_or_prints_nonsense_gives_unknown() {
    for (list, why) in [
        ("echo locked >&2; exit 3", "exited with code 3: `locked`"),
        ("sleep 600", "did not end within the recovery limit of 2s"),
        (
            "echo <b>no table</b>",
            "printed `<b>no table</b>`, which has no id",
        ),
    ] {
        let (dir, list) = (
            tempdir().unwrap(),
            list.replace("<b>no table</b>", r#""<b>no table</b>""#),
        );
        let file = format!("{ORDERS}output = {{ id.json = '/id', list = '{list}' }}");
        let output = exec(
            "--runtime local --brokers 1 --recovery-limit 2 --start-limit 10",
            dir.path(),
            &file,
            "sleep 600",
        );
        let says =
            "Unknown: the application's records were not checked, because the `list` command";
        assert_exit(&output, 2, &format!("{says} {why}"));
        assert!(!stored_text(dir.path(), "report.html").contains("<b>no table"));
    }
}

#[needs(kcat)]
#[test]
fn a_list_that_is_cut_or_unordered_or_breaks_later_gives_no_finding() {
    let script = format!("{READ} >>store");
    let judged = |list: &str, more: &str| {
        let dir = tempdir().unwrap();
        let file = format!("{more}\ninput.topic = 'orders'\noutput.list = '''{list}'''");
        exec(
            &format!("{LOCAL} --partitions 1"),
            dir.path(),
            &file,
            &script,
        )
    };
    assert_exit(
        &judged("cat store; printf '{\"i'", ""),
        0,
        "inputs at least once",
    );
    let reversed = judged("tac store", "in-order = true");
    assert_exit(&reversed, 5, "in the order of their arrival");
    let breaks = "grep -q '\"healed\"' latest/history.jsonl && echo Error 11 || cat store";
    assert_exit(
        &judged(breaks, ""),
        2,
        "printed `Error 11`, which is far less",
    );
}

#[needs(kcat)]
#[test]
fn a_source_must_deliver_what_it_lists() {
    let dir = tempdir().unwrap();
    let script = "seq 60 | sed s/^/e-/ | kcat -b $KAFKA_BOOTSTRAP_SERVERS -P -t events";
    let file = |count| format!("input.list = 'seq {count} | sed s/^/e-/'\noutput.topic = 'events'");
    let output = exec(LOCAL, dir.path(), &file(60), script);
    assert_exit(
        &output,
        0,
        "each of the 60 records that the application lists as sent arrived",
    );
    let output = exec(LOCAL, dir.path(), &file(62), script);
    assert_exit(
        &output,
        1,
        "2 inputs from `e-61` on, which the application lists as sent, have no",
    );
    let explained = harness("explain")
        .arg(dir.path().join("latest"))
        .output()
        .unwrap();
    assert_exit(&explained, 0, "listed `e-61` as sent");
}

#[needs(kcat)]
#[test]
fn a_topic_that_exists_is_refused_unless_allowed_and_is_never_deleted() {
    let (broker, dir) = (
        Broker::start("--auto-create-topics true"),
        tempdir().unwrap(),
    );
    let at = format!("127.0.0.1:{}", broker.port);
    let kcat = |words: &str| {
        let output = Command::new("sh")
            .arg("-c")
            .arg(format!("echo 7 | kcat -b {at} {words}"))
            .output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };
    kcat("-P -t orders");
    let file = "topics = 'scratch'\ninput.topic = 'orders'\noutput.list = 'cat store'\n";
    let (flags, script) = (format!("--bootstrap {at}"), format!("{READ} >store"));
    assert_exit(
        &exec(&flags, dir.path(), file, &script),
        64,
        "topic orders exists already",
    );
    assert_eq!(kcat("-C -e -q -t orders"), "7\n");
    let output = exec(
        &flags,
        dir.path(),
        &format!("allow-existing = true\n{file}"),
        &script,
    );
    assert_exit(&output, 0, "inputs at least once");
    assert!(kcat("-C -e -q -t orders").starts_with("7\n1000000011\n"));
    assert!(!kcat("-L").contains("scratch"));
}

#[needs(kcat)]
#[test]
fn a_test_orders_faults_and_they_are_in_the_history() {
    let dir = tempdir().unwrap();
    let script = r#"set -ex
        leader() {
            kcat -b $KAFKA_BOOTSTRAP_SERVERS -L -t orders |
                sed -n 's/.*partition 1, leader \([0-9]\).*/\1/p'
        }
        was=$(leader)
        harness fault kill --leader orders:1 | grep "on broker $was"
        harness fault pause --node $was 2>&1 | grep "heal it first"
        harness fault heal
        harness fault error-code produce | grep "installed on broker 1, 2, 3"
        send() { echo 1 | kcat -b $KAFKA_BOOTSTRAP_SERVERS -P -t orders "$@"; }
        if send -X message.timeout.ms=500; then exit 1; fi
        harness fault heal | grep "requests affected: [1-9]"
        send
        harness fault pause --coordinator '<b>$(billing)' | grep "took effect on broker"
        harness fault heal
        harness fault partition --follower orders
        harness fault kill --node 4 2>&1 | grep "no node 4""#;
    let output = exec_on_three(dir.path(), script);
    assert_exit(&output, 0, "through 4 faults");
    let history = stored_text(dir.path(), "history.jsonl");
    let verified = history
        .lines()
        .filter(|it| it.contains(r#""step":"verified""#));
    assert_eq!(
        verified
            .filter(|it| it.contains(r#""partition":"orders-"#))
            .count(),
        2
    );
    let mut late = harness("fault heal --socket");
    let late = late
        .arg(dir.path().join("latest/nemesis.sock"))
        .output()
        .unwrap();
    assert_exit(&late, 64, "no run takes orders");
}

fn exec_on_three(dir: &Path, script: &str) -> Output {
    let mut command = command(
        &format!("exec --runtime local --proxy {QUICK}"),
        dir,
        "topics = ['orders']",
        script,
    );
    command.output().expect("the binary runs")
}

#[needs(kcat)]
#[test]
fn a_hunt_finds_what_breaks_an_application_and_stops_at_a_wrong_set_up() {
    let dir = tempdir().unwrap();
    // Each start forgets what came before it.
    let read = READ.replace("beginning", "end");
    // kcat writes a value and its newline separately, so a kill could join two ids into one line.
    let script = format!(r#"{read} | grep --line-buffered . >>"$STORE""#);
    let file = "env.STORE = '{{ dir }}/store'\ninput = { topic = 'orders', auto-offset-reset = 'latest' }\noutput.list = 'cat $STORE'";
    let words = "hunt --runtime local --brokers 1 --nemesis application-kill --recovery-limit 8 --for 2m --runs 1 --no-shrink --seed 366087";
    let output = command(words, dir.path(), file, &script).output().unwrap();
    assert_exit(&output, 1, "Finding 1: missing-output");
    let output = command(words, dir.path(), "input.topic = 'orders'", "exit 3")
        .output()
        .unwrap();
    assert_exit(
        &output,
        5,
        "The hunt ended early: Infrastructure: the application's records were not",
    );
}

#[needs(kcat)]
#[test]
fn every_output_is_checked_and_a_sink_again_after_its_shutdown() {
    let dir = tempdir().unwrap();
    let file = r#"
        input = { topic = "orders", key = "<b>all</b>" }
        [[output]]
        list = "cat store"
        [[output]]
        list = "sed -n '/[02468]$/p' copy"
        when = "id % 2 == 0"
        [[output]]
        list = "echo '<b>all</b>' $(wc -l <copy)"
        count = true"#;
    let script = format!(
        "{READ} | tee copy >store & trap 'wait; sed -i 6,\\$d store; echo 1 >>copy' TERM; wait"
    );
    let output = exec(
        LOCAL,
        dir.path(),
        &format!("setup = 'touch copy'{file}"),
        &script,
    );
    assert_exit(&output, 1, "have no output in output 1");
    let anomalies = &stored(dir.path(), "verdict.json")["anomalies"];
    let names = Vec::from_iter(anomalies.as_object().unwrap().keys());
    assert_eq!(names, ["missing-output", "wrong-aggregate"]);
    assert_eq!(anomalies["missing-output"].as_array().unwrap().len(), 1);
    assert!(!stored_text(dir.path(), "report.html").contains("<b>all"));
}

#[needs(kcat)]
#[test]
fn keyless_outputs_are_scattered_unless_their_topic_is_one_of_a_list() {
    let write = "kcat -b $KAFKA_BOOTSTRAP_SERVERS -P -t invoices -p $((id % 2))";
    let script = format!("{READ} | while read id; do echo $id | {write}; done");
    let run = |topics: &str| {
        let dir = tempdir().unwrap();
        let file = format!(
            "partitioned-by-key = true
             input = {{ topic = 'orders', key = 'all' }}
             output.topic = {topics}"
        );
        // Each record starts a process.
        let words = format!("exec {QUICK} {LOCAL} --input-rate 5");
        let mut command = command(&words, dir.path(), &file, &script);
        command.output().unwrap()
    };
    assert_exit(&run("'invoices'"), 1, "are in two partitions");
    assert_exit(&run("['paid', 'invoices']"), 0, "keys were not checked");
}

#[test]
fn a_codec_that_prints_nonsense_exits_or_hangs_is_quoted() {
    for (codec, why) in [
        ("yes '<b>hello'", "printed `<b>hello`, which "),
        (
            "echo no schema >&2; exit 3",
            "exited with code 3: `no schema`",
        ),
        ("sleep 600", "printed no line within the start limit of 10s"),
    ] {
        let dir = tempdir().unwrap();
        let file = format!("input.encode = \"{codec}\"");
        let flags = "--runtime local --brokers 1 --start-limit 10";
        let output = exec(flags, dir.path(), &file, "sleep 600");
        assert_exit(&output, 5, &format!("the `encode` command {why}"));
        assert!(!stored_text(dir.path(), "report.html").contains("<b>hello"));
    }
}

#[needs(kcat)]
#[test]
fn a_sink_may_take_longer_than_the_recovery_limit_to_start() {
    let dir = tempdir().unwrap();
    let file = "input.topic = 'orders'\noutput.list = 'cat store'";
    let script = format!("sleep 5; {READ} >store");
    let flags = "--runtime local --brokers 1 --recovery-limit 3";
    assert_exit(&exec(flags, dir.path(), file, &script), 0, "Valid");
}

#[needs(kcat)]
#[test]
fn a_sink_that_cannot_be_listed_after_its_shutdown_is_not_valid() {
    for (at_shutdown, code, says) in [
        ("rm store", 2, "store cannot be judged after its shutdown"),
        (": >store", 2, "printed nothing after its shutdown"),
    ] {
        let dir = tempdir().unwrap();
        let file = "input.topic = 'orders'\noutput.list = 'cat store'";
        let script = format!("{READ} >store & trap 'wait; {at_shutdown}' TERM; wait");
        assert_exit(&exec(LOCAL, dir.path(), file, &script), code, says);
    }
}

#[needs(kcat)]
#[test]
fn a_sink_whose_values_go_back_in_its_shutdown_is_not_valid() {
    let file = r#"
        input = { topic = "orders", key = "c{{ id % 10 }}" }
        output.latest = true
        output.list = """tac store | awk '!seen[$1]++ { print $2 }'"""
    "#;
    for (at_shutdown, code, says) in [
        ("true", 0, "that of its latest input"),
        (
            "sed -i 10q store",
            2,
            "right before it and wrong afterwards",
        ),
    ] {
        let dir = tempdir().unwrap();
        let script = format!("{READ} -K ' ' >store & trap 'wait; {at_shutdown}' TERM; wait");
        assert_exit(&exec(LOCAL, dir.path(), file, &script), code, says);
    }
}

#[needs(kcat)]
#[test]
fn binary_records_pass_through_both_codecs() {
    let dir = tempdir().unwrap();
    // Eight digits are valid Base64, so `cat` encodes them as six bytes, and decodes those again.
    let file = r#"
        in-order = true
        partitioned-by-key = true
        output = { topic = "invoices", decode = "cat" }
        [input]
        topic = "orders"
        key = "AAAA"
        value = "{{ 10000000 + id }}"
        id = { pattern = '\d+' }
        encode = "cat""#;
    let write = r#"printf %s "$line" | kcat -b $KAFKA_BOOTSTRAP_SERVERS -P -t invoices"#;
    let script = format!("{READ} | tee seen | while read -r line; do {write}; done");
    let words = format!("exec {QUICK} {LOCAL} --partitions 1 --input-rate 5");
    let output = command(&words, dir.path(), file, &script).output().unwrap();
    assert_exit(&output, 0, "each key in one partition (1 key compared)");
    let seen = std::fs::read(dir.path().join("seen")).unwrap();
    assert!(seen.starts_with(b"\xd7\x4d\x34\xd3\x4d\x35\n"), "{seen:?}");
}
