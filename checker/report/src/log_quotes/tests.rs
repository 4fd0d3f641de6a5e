use serde_json::{Value as Json, json};

use super::*;

const SECOND: i64 = 1_000_000_000;

/// The quotes for an incident at 10 s with these further fields, from files by their paths.
fn quotes_from(incident: Json, files: &[(String, &str)]) -> Vec<String> {
    let lines = with_logs(incident, files).log_lines;
    lines.into_iter().map(|line| line.says).collect()
}

/// That incident with all that the files add to it.
fn with_logs(mut incident: Json, files: &[(String, &str)]) -> Incident {
    let dir = tempfile::tempdir().expect("a folder");
    let write = |name: &str, text: &str| {
        std::fs::write(dir.path().join(name), text).expect("it can be written");
    };
    write("run.json", r#"{"started": "2026-01-02T03:04:00Z"}"#);
    std::fs::create_dir(dir.path().join("brokers")).expect("a folder");
    for (name, text) in files {
        write(name, text);
    }
    incident["to"] = json!(10 * SECOND);
    let mut verdict = Verdict::default();
    verdict.incidents = vec![serde_json::from_value(incident).expect("an incident")];
    add(&mut verdict, dir.path());
    verdict.incidents.remove(0)
}

/// The quotes about producer id 77 on partition `t-1`, from the logs of brokers 1, 2, ….
fn quotes(logs: &[&str]) -> Vec<String> {
    let files = (1..).zip(logs);
    let files = files.map(|(broker, log)| (format!("brokers/{broker}.log"), *log));
    let incident = json!({"key": "t-1", "subjects": ["t-1"], "producer-id": 77});
    quotes_from(incident, &Vec::from_iter(files))
}

#[test]
fn only_lines_about_that_partition_at_that_time_are_quoted() {
    let log = "[2026-01-02 03:04:01,000] INFO Truncating t-1 to 3\n\
               [2026-01-02 03:04:09,500] INFO Truncating t-10 to 4\n\
               [2026-01-02 03:04:09,600] INFO [Log partition=t-1, dir=/d] Truncating to 5\n\
               [2026-01-02 03:04:30,000] ERROR t-1 is being shut down\n";
    let expected = "broker 2: INFO [Log partition=t-1, dir=/d] Truncating to 5";
    assert_eq!(quotes(&["", log]), [expected]);
}

#[test]
fn an_error_is_quoted_with_its_exception_and_for_the_incidents_producer() {
    let error = |ms, producer| {
        format!(
            "[2026-01-02 03:04:09,{ms}] ERROR Error on partition t-1 (kafka.server.ReplicaManager)\n\
             OutOfOrderSequenceException: for producer {producer} at offset 9\n\
             \tat kafka.Log.append(Log.java:1)\n\
             Caused by: IllegalStateException: why\n"
        )
    };
    let expected = "broker 1: ERROR Error on partition t-1 | OutOfOrderSequenceException: for \
                    producer 77 at offset 9 | Caused by: IllegalStateException: why (and 1 more \
                    like it)";
    assert_eq!(quotes(&[&(error(100, 77) + &error(999, 78))]), [expected]);
}

#[test]
fn a_line_of_several_brokers_names_them_all_and_the_earliest_first() {
    let line = |ms| format!("2026-01-02T03:04:09.{ms}Z WARN t-1 has diverged\n");
    let expected = "broker 2, broker 1: WARN t-1 has diverged";
    assert_eq!(quotes(&[&line(523), &line(500)]), [expected]);
}

#[test]
fn a_topic_id_is_quoted_as_its_name() {
    let id = "00000000-0000-0000-0000-000000000007";
    let log = format!(
        "2026-01-02T03:04:01Z INFO opened partition={id}-1 name=\"t\"\n\
         2026-01-02T03:04:10Z INFO truncating partition={id}-1 to=5\n"
    );
    let expected = "broker 1: INFO truncating partition=t-1 to=5";
    assert_eq!(quotes(&[&log]), [expected]);
}

#[test]
fn an_entry_that_may_hold_a_secret_is_not_quoted() {
    let log = "2026-01-02T03:04:10Z WARN t-1 cannot reach s3://user:hunter2@store\n\
               2026-01-02T03:04:10Z WARN t-1 has sasl.Password=hunter2\n\
               2026-01-02T03:04:10Z ERROR t-1 failed\nBadLogin: the token hunter2\n";
    assert_eq!(quotes(&[log]), [""; 0]);
}

#[test]
fn a_flood_of_alike_lines_is_counted_and_hides_no_other() {
    let line = |number| format!("2026-01-02T03:04:10Z WARN t-1 lags by {number}\n");
    let log = String::from_iter((0..100).map(line)) + "2026-01-02T03:04:11Z INFO t-1 moved\n";
    let expected = [
        "broker 1: WARN t-1 lags by 0 (and 99 more like it)",
        "broker 1: INFO t-1 moved",
    ];
    assert_eq!(quotes(&[&log]), expected);
}

#[test]
fn the_last_words_of_a_process_are_its_first_and_its_last_error() {
    let log = "2026-01-02T03:04:01Z ERROR long before\n\
               2026-01-02T03:04:09Z ERROR the disk is gone\n\
               2026-01-02T03:04:09Z ERROR a consequence\n\
               2026-01-02T03:04:09Z INFO closing\n\
               thread 'main' panicked at src/a.rs:1:1:\nno log is left\n";
    let incident = json!({"ended-process": "zookeeper"});
    let expected = [
        "zookeeper: ERROR the disk is gone",
        "zookeeper: thread 'main' panicked at src/a.rs:1:1: | no log is left",
    ];
    let files = [("brokers/zookeeper.log".to_owned(), log)];
    assert_eq!(quotes_from(incident, &files), expected);
}

#[test]
fn a_blamed_clients_log_is_quoted_up_to_the_incident_and_only_inside_the_folder() {
    let log = "[Sarama] 2026/01/02 03:04:01 connected\n\
               [Sarama] 2026/01/02 03:04:09 rolling over epoch\n\
               2026-01-02 03:04:09,250 WARNING retrying\n\
               [Sarama] 2026/01/02 03:04:11 closing\n";
    let files = [("producer-1.log".to_owned(), log)];
    let expected = [
        "producer-1.log: rolling over epoch",
        "producer-1.log: WARNING retrying",
    ];
    let named = |name| json!({"client-log": name});
    assert_eq!(quotes_from(named("producer-1.log"), &files), expected);
    assert_eq!(
        quotes_from(named("brokers/../producer-1.log"), &files),
        [""; 0]
    );
}

#[test]
fn an_applications_own_output_is_not_quoted_as_an_exception() {
    let log = "2026-01-02T03:04:09Z WARN slow\ncustomer 17 has paid\n\
               2026-01-02T03:04:09Z ERROR failed\njava.io.IOException: closed\n";
    let files = [("application.log".to_owned(), log)];
    let expected = [
        "application.log: WARN slow",
        "application.log: ERROR failed | java.io.IOException: closed",
    ];
    let incident = json!({"client-log": "application.log"});
    assert_eq!(quotes_from(incident, &files), expected);
}

#[test]
fn the_fingerprint_of_a_dead_broker_has_the_exception_that_ended_it() {
    let survived = "[2026-01-02 03:04:09,100] ERROR Error processing fetch\n\
                    java.lang.IllegalStateException: no pending state\n\
                    \tat kafka.Coordinator.complete(Coordinator.scala:1)\n";
    let fatal = "[2026-01-02 03:04:09,900] ERROR Encountered fatal fault\n\
                 java.lang.RuntimeException: no topic ID\n\
                 \tat kafka.log.LogManager.startup(LogManager.scala:1)\n";
    let class_in = |log: &str| {
        let fingerprint = json!({"anomaly": "broker-exit", "rule": "no-rule"});
        let incident = json!({"ended-process": "1", "fingerprint": fingerprint});
        let incident = with_logs(incident, &[("brokers/1.log".to_owned(), log)]);
        let exception = incident.fingerprint.and_then(|own| own.exception);
        exception.expect("an exception").class
    };
    assert_eq!(class_in(&[survived, fatal].concat()), "RuntimeException");
    assert_eq!(class_in(survived), "IllegalStateException");
}

#[test]
fn a_line_for_an_accepted_entry_is_as_it_was_logged() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir(folder.path().join("brokers")).unwrap();
    let id = "0f8fad5b-d9cb-469f-a165-70867728950e";
    let log = format!(
        "1970-01-01T00:00:01Z INFO opened partition={id}-0 name=orders\n\
         1970-01-01T00:00:02Z ERROR failed partition={id}-0\n\
         \tat Log.append(Log.java:1)\n"
    );
    std::fs::write(folder.path().join("brokers/1.log"), log).unwrap();
    let [line] = &super::lines_with(&["Log.append"], folder.path(), 0)[..] else {
        panic!("one line has that text");
    };
    assert_eq!(line.time, Some(2_000_000_000));
    assert!(line.text.contains(id) && !line.text.contains("orders"));
}
