//! `docs/fault-kinds.md`: where each kind of fault works, and its fields in a schedule file. The
//! fields are found by drawing faults and by asking the parser, so a new one must be described.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use nemesis_core::{Action, Capability, FaultKind, Platform, Schedule, ScheduleSpec, Target};
use serde_json::{Map, Value as Json, json};

#[rustfmt::skip]
const FIELDS: &[(&str, &str)] = &[
    ("kind", "the action. Several kinds of faults share one"),
    ("after-ms", "the time from the start of one of the client's operations"),
    ("back", "`true` returns the broker to the first release"),
    ("behind", "the most requests of that type between the two copies"),
    ("change", "[what is moved](faults.md#reassignments)"),
    ("client", "a `producer` or a `consumer`, by its `number` from 0, which wraps around"),
    ("clients", "`true` also cuts the clients off"),
    ("coordinators", "`true` also elects the leaders of the coordinators' topics, on a cluster \
        that the harness starts"),
    ("deaf", "`true` drops the node's inbound packets, and `false` its outbound ones"),
    ("delay-ms", "the delay; for `http-delay-request`, counted from the retry's response"),
    ("down-ms", "how long each broker stays down"),
    ("drift-ppm", "how much faster the clock runs, in millionths; it may be negative"),
    ("every-ms", "the time between the elections of one burst"),
    ("except-partition", "a partition that keeps its leader"),
    ("finish", "`true` [finishes the upgrade](faults.md#rolling-upgrades) afterwards"),
    ("from", "[the role](schedules.md#roles) of the sender; without it, any"),
    ("inbound-ms", "the delay of the followers' requests"),
    ("jitter-ms", "how much the delay varies"),
    ("jump-ms", "how far the clock jumps; it may be negative"),
    ("kib-per-second", "the link's bandwidth"),
    ("lie", "[the error](faults.md#error-codes) that the sender gets"),
    ("linger-ms", "the time until the connection is reset"),
    ("link", "what happens to the node's packets"),
    ("listeners", "those of `client`, `replication`, `controller` and `admin` that are hit. If it \
        is empty, those that carry records, or a service's port"),
    ("method", "the HTTP method of the affected requests; without it, any"),
    ("mib", "the memory that is taken"),
    ("nodes", "the brokers that lose power together"),
    ("only", "the only listeners that are cut off; without it, all"),
    ("order", "all brokers, in the order of the restart or the ring, or with the bridge in the \
        middle"),
    ("outbound-ms", "the delay of the leader's responses"),
    ("park-ms", "the longest time for which one thread is parked"),
    ("partition", "the partition, counted from 0; for `error-code` and holds optional, and of any \
        topic"),
    ("path", "the whole path of the affected requests, without its query; `*` is any text"),
    ("percent", "the share of the requests or packets that is affected"),
    ("points", "[the points](faults.md#disk-points), in which `*` is any text"),
    ("replicas", "the brokers to ask for, instead of a `change`"),
    ("request", "[the type of the affected requests](faults.md#choose-the-requests)"),
    ("response", "`any`, or for replica-fetch `records`, `empty`, `error` or `diverging-epoch`"),
    ("rest-ms", "the least time between two bursts of elections"),
    ("rounds", "the elections in one burst"),
    ("shape", "the links that are cut"),
    ("side", "the brokers of the smaller side"),
    ("skip", "how many such operations, requests or responses pass first"),
    ("spares", "the listeners that stay connected, such as `controller`"),
    ("status", "the HTTP status, from 400 to 599"),
    ("sync-ms", "the time that each fsync takes"),
    ("target", "[a role](schedules.md#roles). Without it, a request fault, a hold or a fault at \
        points concerns every broker, and an HTTP fault every service"),
    ("threads-per-cpu", "the busy threads for each CPU of the machine"),
    ("times", "how many leaders are killed"),
    ("torn", "`true` lets some blocks of the unsynced writes survive"),
    ("wire", "what happens to the affected requests"),
    ("within-ms", "the longest wait for one of the points"),
];

/// The fields whose values choose the other fields.
const TAGS: [&str; 4] = ["kind", "shape", "link", "wire"];

const HEAD: &str = "\
# Fault kinds

[Faults](faults.md) says what these mean for a broker. `harness list nemeses --target FILE` says \
which ones your cluster can have, and why not the others; it also takes the other flags below.

| kind | `--target` | `--compose` | `--kubernetes` | `--driver` | `--bootstrap` | \
`--runtime local` | `--runtime sim` |
|---|---|---|---|---|---|---|---|
";

fn place(kind: FaultKind) -> [&'static str; 7] {
    let has = |platform| kind.fidelity(platform).is_some();
    let has_commands =
        kind.needs(Capability::SecondRelease) || kind.needs(Capability::MembershipCommands);
    let [target, compose, driver, bootstrap] = match () {
        () if !has(Platform::External) => ["with libfaketime", "-", "-", "-"],
        () if kind.needs(Capability::Rollouts) => ["-"; 4],
        () if has_commands => ["with its commands", "-", "with its commands", "-"],
        () if kind.needs_data() => ["yes", "on a copy", "-", "-"],
        () if kind.is_of_http() => ["on a service", "on a service", "-", "-"],
        () if kind.needs(Capability::SeparatePorts) => [
            "with a controller port",
            "yes",
            "with `exec` and a controller port",
            "-",
        ],
        () if kind == FaultKind::Partition => ["yes", "yes", "with `exec` or `cut`", "-"],
        () if kind.needs_agent() => ["yes", "yes", "with `exec`", "-"],
        () if !kind.commands().is_empty() => ["yes", "yes", "yes", "-"],
        () => ["yes"; 4],
    };
    let kubernetes = match () {
        () if kind.needs(Capability::Rollouts) => "yes",
        () if kind.needs_data() => "-",
        () => compose,
    };
    let yes = |platform| if has(platform) { "yes" } else { "-" };
    [
        target,
        compose,
        kubernetes,
        driver,
        bootstrap,
        yes(Platform::Local),
        yes(Platform::Sim),
    ]
}

/// One drawn fault for each form of this kind.
fn examples(kind: FaultKind) -> Vec<Map<String, Json>> {
    let mut spec = ScheduleSpec::new(vec![kind], 3, 3, 120_000);
    if kind.is_of_http() {
        let (name, instance) = ("s3".to_owned(), None);
        spec.coordinators = vec![Target::Service { name, instance }];
    }
    let faults = (0..20).flat_map(|seed| Schedule::generate(seed, &spec).unwrap().faults);
    let mut forms = BTreeSet::new();
    let mut all = Vec::from_iter(faults.filter_map(|it| json!(it.action).as_object().cloned()));
    all.retain(|it| forms.insert(TAGS.map(|tag| it.get(tag).map(Json::to_string))));
    all
}

fn is_read(fields: &Map<String, Json>) -> bool {
    serde_json::from_value::<Action>(json!(fields)).is_ok()
}

/// The fields that may be left out of this fault, or added to it.
fn optional(example: &Map<String, Json>) -> impl Iterator<Item = &'static str> {
    FIELDS.iter().map(|it| it.0).filter(|name| {
        let mut fields = example.clone();
        fields.insert((*name).to_owned(), json!({"absurd": 0.5}));
        let is_field = !is_read(&fields);
        fields.remove(*name);
        is_field && is_read(&fields)
    })
}

pub fn page() -> String {
    let (mut text, mut sections, mut used) = (HEAD.to_owned(), String::new(), BTreeSet::new());
    for kind in FaultKind::every() {
        writeln!(
            text,
            "| [`{kind}`](#{kind}) | {} |",
            place(kind).join(" | ")
        )
        .unwrap();
        let (first, rest) = kind.about().split_at(1);
        write!(
            sections,
            "\n### {kind}\n\n{}{rest}.\n",
            first.to_uppercase()
        )
        .unwrap();
        let mut others = BTreeSet::new();
        for example in examples(kind) {
            let mut fields = Vec::from_iter(&example);
            fields.sort_by_key(|it| {
                TAGS.iter()
                    .position(|tag| tag == it.0)
                    .unwrap_or(TAGS.len())
            });
            sections += "\n```toml\n";
            for (name, value) in fields {
                writeln!(
                    sections,
                    "{name} = {}",
                    toml::Value::try_from(value).unwrap()
                )
                .unwrap();
                used.insert(name.clone());
            }
            sections += "```\n";
            others.extend(optional(&example));
        }
        used.extend(others.iter().map(|it| (*it).to_owned()));
        if !others.is_empty() {
            let names = Vec::from_iter(others).join("`, `");
            write!(sections, "\nOptional: `{names}`.\n").unwrap();
        }
    }
    let described = BTreeSet::from_iter(FIELDS.iter().map(|it| it.0.to_owned()));
    assert_eq!(used, described, "FIELDS must have each field of a fault");
    text += "\n## Fields\n\nEach fault of [a schedule file](schedules.md) also has `at-ms` and \
             `for-ms`. One that names a partition may name its `topic` beside it, if that is \
             [an application's](applications.md).\n\n| field | meaning |\n|---|---|\n";
    for (name, meaning) in FIELDS {
        writeln!(text, "| `{name}` | {meaning} |").unwrap();
    }
    text + "\n## How each kind is written\n" + &sections
}
