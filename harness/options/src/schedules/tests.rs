//! Round trips of schedule files, and their error messages.

use nemesis_core::{FaultKind, Platform, Schedule, ScheduleSpec};

use super::*;

const NODES: u32 = 3;
const LIMITS: Limits = Limits {
    partitions: 6,
    main_ms: 90_000,
    platform: Platform::Sim,
    no_group: Some("the broker under test has no groups"),
    no_transactions: None,
};

fn spec(kinds: Vec<FaultKind>) -> ScheduleSpec {
    let mut spec = ScheduleSpec::new(kinds, NODES, LIMITS.partitions, LIMITS.main_ms);
    if spec.kinds.iter().any(|kind| kind.is_of_http()) {
        let (name, instance) = ("store".to_owned(), None);
        spec.coordinators
            .push(nemesis_core::Target::Service { name, instance });
    }
    spec
}

fn parse(text: &str) -> Result<ScheduleFile, SourceError> {
    ScheduleFile::parse("s.toml", text.to_owned())
}

/// Returns the line and message of the text's first error.
fn message(text: &str) -> (usize, String) {
    let mistake = match parse(text) {
        Err(mistake) => mistake,
        Ok(file) => file
            .check(&LIMITS, &Layout::new(NODES))
            .expect_err("there is a mistake"),
    };
    (mistake.line, mistake.what)
}

#[track_caller]
fn assert_error((line, what): (usize, String), at: usize, text: &str) {
    assert!(line == at && what.contains(text), "{line}: {what}");
}

#[test]
fn every_schedule_that_is_drawn_is_read_back_as_it_was() {
    for kind in FaultKind::every() {
        for seed in 0..8 {
            let schedule = Schedule::generate(seed, &spec(vec![kind])).expect("drawn");
            assert!(!schedule.faults.is_empty());
            let text = to_toml(
                &schedule,
                &[],
                &[("seed".to_owned(), toml::Value::Integer(1))],
            );
            let read = parse(&text).unwrap_or_else(|mistake| panic!("{mistake}"));
            assert_eq!(read.faults(), schedule.faults, "{text}");
        }
    }
    for platform in [Platform::Docker, Platform::Sim] {
        for seed in 0..100 {
            let mut spec = spec(
                FaultKind::offered(platform)
                    .filter(|it| !it.is_of_http() && *it != FaultKind::Upgrade)
                    .collect(),
            );
            spec.random = true;
            let schedule = Schedule::generate(seed, &spec).expect("drawn");
            let read = parse(&to_toml(&schedule, &[], &[])).expect("read");
            assert_eq!(read.faults(), schedule.faults);
            let limits = Limits { platform, ..LIMITS };
            assert_eq!(read.check(&limits, &Layout::new(NODES)), Ok(()));
        }
    }
}

#[test]
fn a_misspelt_or_mistyped_field_is_reported_at_its_line() {
    // One fault in each file, and each form once: the messages do not depend on numbers.
    let mut forms = std::collections::BTreeSet::new();
    let texts = FaultKind::every().flat_map(|kind| {
        let mut schedule = Schedule::generate(3, &spec(vec![kind])).expect("drawn");
        std::mem::take(&mut schedule.faults)
            .into_iter()
            .map(move |fault| {
                schedule.faults = vec![fault];
                to_toml(&schedule, &[], &[])
            })
    });
    for text in texts.filter(|text| forms.insert(text.replace(char::is_numeric, ""))) {
        // Not the first of its file, so that lines are counted across faults.
        let text =
            format!("[[fault]]\nat-ms=0\nfor-ms=1\nkind='kill-followers'\npartition=0\n{text}");
        let lines: Vec<&str> = text.lines().collect();
        let fields = lines.iter().enumerate();
        let fields = fields.filter(|(_, line)| line.contains(" = "));
        for (number, line) in fields {
            let (name, value) = line.split_once(" = ").expect("a field");
            let other = |line: String| {
                let mut lines: Vec<String> = lines.iter().map(ToString::to_string).collect();
                lines[number] = line;
                parse(&lines.join("\n"))
            };
            let mistake = other(format!("{name}x = {value}")).expect_err("misspelt");
            assert_eq!(mistake.line, number + 1, "{mistake}");
            let meant = format!("did you mean `{name}`?");
            assert!(mistake.what.contains(&meant), "{mistake}");
            let mistake = other(format!("{name} = \"rubbish\"")).expect_err("of another sort");
            assert_eq!(mistake.line, number + 1, "{mistake}");
            assert_eq!(mistake.column, name.len() + 4, "{mistake}");
        }
    }
}

#[test]
fn names_that_are_nearly_right_are_corrected() {
    let target = |target: &str| {
        let text = format!("[[fault]]\nat-ms = 1\nfor-ms = 5\nkind = \"kill\"\ntarget = {target}");
        message(&text)
    };
    let error = target("{ role = \"leadr\", partition = 0 }");
    assert_error(error, 5, "did you mean `leader`?");
    let error = target("{ role = \"leader\", partiton = 0 }");
    assert_error(error, 5, "did you mean `partition`?");
    let (_, what) = target("{ role = \"leader\", partition = 6 }");
    assert!(what.contains("they are 0 to 5"), "{what}");
    let (_, what) = target("{ role = \"node\", node = 4 }");
    assert!(what.contains("they are 1 to 3"), "{what}");
    let (line, what) = target("{ role = \"group-coordinator\" }");
    assert_eq!(line, 5);
    assert_eq!(what, "the broker under test has no groups");
    let error = message("[[fault]]\nat-ms = 1\nfor-ms = 5\nkind = \"kil\"");
    assert_error(error, 4, "did you mean `kill`?");
    let error = message("[[fault]]\nat-ms = 1\nfor-ms = 5\nkind = \"one-way\"");
    assert_error(error, 4, "--dry-run=toml");
    let error = message("\n[[falt]]\n");
    assert_error(error, 2, "did you mean `fault`?");
}

#[test]
fn missing_fields_and_bad_times_are_reported() {
    let kill = "kind = \"kill\"\ntarget = { role = \"controller\" }\n";
    let (line, what) = message(&format!("[[fault]]\nat-ms = 1\n{kill}"));
    assert_eq!((line, what.as_str()), (1, "this fault lacks `for-ms`"));
    let (_, what) = message("[[fault]]\nat-ms = 1\nfor-ms = 5\nkind = \"kill\"");
    assert_eq!(what, "this fault lacks `target`");
    let error = message(&format!("[[fault]]\nat-ms = 1\nfor-ms = 90_000\n{kill}"));
    assert_error(error, 3, "after the main phase of 90 s");
    let error = message(&format!(
        "[[fault]]\nat-ms = 1\nfor-ms = 5_000\n{kill}\n[[fault]]\nat-ms = 3_000\nfor-ms = \
         5_000\n{kill}"
    ));
    assert_error(error, 9, "fault 1 (line 1)");
    let error = message(&format!("[[fault]]\nat-ms = -1\nfor-ms = 5\n{kill}"));
    assert_error(error, 2, "whole number of milliseconds");
}

#[test]
fn a_zero_or_absurd_skew_is_reported() {
    let clock = |jump: &str, drift: &str| {
        message(&format!(
            "[[fault]]\nat-ms = 1\nfor-ms = 5\nkind = \"clock\"\ntarget = {{ role = \"controller\" \
             }}\njump-ms = {jump}\ndrift-ppm = {drift}"
        ))
    };
    assert_error(clock("0", "0"), 6, "does not change the clock");
    assert_error(clock("-3_600_000", "50"), 7, "10_000");
}

#[test]
fn faults_are_counted_in_order_of_time_and_need_their_runtime() {
    let kill = "for-ms = 5\nkind = \"kill\"\ntarget = { role = \"controller\" }\n";
    let file = parse(&format!(
        "[[fault]]\nat-ms = 900\n{kill}[[fault]]\nat-ms = 100\n{kill}"
    ));
    let faults = file.expect("read").faults();
    let times: Vec<(u32, u64)> = faults.iter().map(|fault| (fault.id, fault.at_ms)).collect();
    assert_eq!(times, [(1, 100), (2, 900)]);
    let full = "[[fault]]\nat-ms = 1\nfor-ms = 5\nkind = \"disk-full\"\n\
                target = { role = \"controller\" }\n";
    let file = parse(full).expect("read");
    assert_eq!(file.check(&LIMITS, &Layout::new(NODES)), Ok(()));
    let local = Limits {
        platform: Platform::Local,
        ..LIMITS
    };
    let mistake = file
        .check(&local, &Layout::new(NODES))
        .expect_err("plain processes have none");
    assert!(mistake.what.contains("--runtime"), "{mistake}");
}

#[test]
fn a_service_must_exist_and_suit_the_fault() {
    let mut layout = Layout::new(3);
    layout.services = vec!["zookeeper".to_owned(); 2];
    let fault = |kind: &str, fields: &str| {
        let target = format!("target = {{ role = 'service', {fields} }}");
        format!("[[fault]]\nat-ms = 1\nfor-ms = 5\nkind = '{kind}'\n{target}\n")
    };
    let checked = |kind: &str, fields: &str| {
        let file = parse(&fault(kind, fields)).expect("read");
        let checked = file.check(&LIMITS, &layout);
        checked.map_err(|error| (error.line, error.what))
    };
    assert_eq!(checked("kill", "name = 'zookeeper', instance = 2"), Ok(()));
    for (kind, fields, text) in [
        ("kill", "name = 'zk'", "this cluster has zookeeper"),
        ("kill", "name = 'zookeeper', instance = 3", "1 to 2"),
        ("new-disk", "name = 'zookeeper'", "needs a broker"),
    ] {
        assert_error(checked(kind, fields).expect_err(text), 5, text);
    }
    assert_error(message(&fault("kill", "name = 'zookeeper'")), 5, "has none");
}

#[test]
fn two_new_disks_inside_one_fault_are_refused() {
    let fault = |at_ms: u32, for_ms: u32, kind: &str| {
        let target = "target = { role = 'controller' }";
        format!("[[fault]]\nat-ms = {at_ms}\nfor-ms = {for_ms}\nkind = '{kind}'\n{target}\n")
    };
    let two = fault(10, 5, "new-disk") + &fault(20, 5, "new-disk");
    assert_eq!(
        parse(&two)
            .expect("read")
            .check(&LIMITS, &Layout::new(NODES)),
        Ok(())
    );
    assert_error(message(&(two + &fault(1, 50, "pause"))), 5, "every copy");
}

#[test]
fn a_chain_may_have_one_new_disk() {
    let fault = |kind: &str| {
        let target = "target = { role = 'controller' }";
        format!("[[chain.fault]]\nfor-ms = 5\nkind = '{kind}'\n{target}\n")
    };
    let chain = "[[chain]]\nat-ms = 10\n".to_owned() + &fault("new-disk") + &fault("kill");
    let two_chains = chain.clone() + &chain;
    assert_eq!(
        parse(&two_chains)
            .expect("read")
            .check(&LIMITS, &Layout::new(NODES)),
        Ok(())
    );
    assert_error(message(&(chain + &fault("new-disk"))), 6, "every copy");
}

#[test]
fn an_http_fault_with_a_wrong_field_is_refused_at_its_line() {
    let fault = "[[fault]]\nat-ms = 0\nfor-ms = 1\nkind = 'http-error'\npercent = 5\n";
    for (fields, text) in [
        ("status = 200", "from 400 to 599"),
        ("method = 'put'\nstatus = 503", "`method` is GET, HEAD, PUT"),
        ("path = 'bucket/*'\nstatus = 503", "begins with / or *"),
        ("paht = '/*'\nstatus = 503", "did you mean `path`?"),
        (
            "target = { role = 'controller' }\nstatus = 503",
            "needs a service",
        ),
    ] {
        assert_error(message(&format!("{fault}{fields}")), 6, text);
    }
}

#[test]
fn a_role_can_name_a_topic() {
    let fault = "[[fault]]\nat-ms = 1\nfor-ms = 1\n";
    let kill = |field| {
        format!(
            "{fault}kind = 'kill'\ntarget = {{ role = 'leader', partition = 0, {field} = 'orders' }}"
        )
    };
    let followers = format!("{fault}kind = 'kill-followers'\npartition = 0\ntopic = 'orders'");
    for text in [kill("topic"), followers] {
        let faults = parse(&text).expect("it is valid").faults();
        assert_eq!(faults[0].topic.as_deref(), Some("orders"));
        let schedule = Schedule::new(1, spec(Vec::new()), faults);
        assert_eq!(
            parse(&to_toml(&schedule, &[], &[]))
                .expect("it is read back")
                .faults(),
            schedule.faults
        );
    }
    assert_error(message(&kill("topik")), 5, "did you mean `topic`?");
}
