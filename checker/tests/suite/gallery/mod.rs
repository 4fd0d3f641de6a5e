//! A gallery of all anomaly types. Each has a bad history that shows it and a similar good one that
//! does not (`tests/gallery/MODEL/TYPE/`).
//!
//! The tests check that no type is missing, that each is explained with an unclipped picture, and
//! that its witness is minimal. `docs/anomalies.md` is generated from the same table
//! (`UPDATE_DOCS=1 cargo test -p checker --test suite gallery`).

pub mod table;

use std::io::Cursor;
use std::path::Path;

use checker::api::{Conclusion, History, Model, Options, Verdict, check};
use checker_analysis::Kind;
use checker_analysis::models;
use checker_analysis::profile::Profile;
use checker_draw::{Scene, Shape, Theme, png, svg};
use checker_history::OpId;
use checker_history::read::{read_from, read_path};
use checker_report::explain::{Explanation, explain};
use checker_simulate::{Injection, Plan, generate};

use table::{Case, cases};

fn history(case: &Case, which: &str) -> History {
    read_path(&case.path(which)).unwrap_or_else(|error| panic!("{error}"))
}

fn shows(verdict: &Verdict, kind: Kind) -> bool {
    let name = kind.name();
    verdict.anomalies.contains_key(name) || verdict.allowed.contains_key(name)
}

fn explained(case: &Case, history: &History, options: &Options) -> Explanation {
    let name = format!("{}/1", case.kind.name());
    let explanation = explain(history, options, &name.parse().expect("a name"));
    explanation.unwrap_or_else(|error| panic!("{}: {error}", case.name()))
}

#[test]
fn the_bad_history_shows_it_and_the_good_one_does_not() {
    let mut faults = Vec::new();
    for case in cases() {
        let options = case.options();
        let bad = check(&history(&case, "bad"), &options).expect("a verdict");
        if !shows(&bad, case.kind) {
            let found = (bad.anomalies.keys(), bad.allowed.keys());
            faults.push(format!("{}: {found:?}", case.name()));
        }
        let is_failure = [1, 4].contains(&bad.verdict.exit_code());
        let is_told = bad.incidents.iter().any(|it| it.has(case.kind.name()));
        let has_details = bad
            .anomalies
            .get(case.kind.name())
            .is_some_and(|it| !it.is_boolean());
        let must_be_told = is_failure && has_details && options.model == checker::api::Model::Kafka;
        let is_short = bad.headline().split_whitespace().count() <= 20;
        if must_be_told && !(is_told && is_short) {
            faults.push(format!("{}: {:?}", case.name(), bad.incidents));
        }
        let good = check(&history(&case, "good"), &options).expect("a verdict");
        if shows(&good, case.kind) || !good.anomalies.is_empty() {
            faults.push(format!(
                "{}: good, but {:?}",
                case.name(),
                good.anomalies.keys()
            ));
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn every_consistency_model_has_a_history_that_violates_it() {
    let of_lists = cases()
        .into_iter()
        .filter(|case| case.model == Model::ListAppend);
    // An element that nobody appended is invalid whatever the model forbids.
    let of_models = of_lists.filter(|case| case.kind != Kind::UnwrittenRead);
    let histories: Vec<History> = of_models.map(|case| history(&case, "bad")).collect();
    for model in models::names() {
        let options = Options::default().with_model(Model::ListAppend);
        let options = options.with_consistency_models(vec![model.to_owned()]);
        let is_invalid = |history| {
            let verdict = check(history, &options).expect("a verdict");
            verdict.verdict == Conclusion::Invalid
        };
        assert!(histories.iter().any(is_invalid), "{model}");
    }
}

#[test]
fn a_model_that_no_check_decides_holds_only_under_a_stronger_one() {
    let is_write_skew = |case: &Case| case.name() == "list-append/G2-item";
    let case = cases()
        .into_iter()
        .find(is_write_skew)
        .expect("it is there");
    let options = case
        .options()
        .with_consistency_models(vec!["update-serializable".to_owned()]);
    let verdict = |which| check(&history(&case, which), &options).expect("a verdict");
    assert_eq!(verdict("bad").verdict, Conclusion::Unknown);
    assert_eq!(verdict("good").verdict, Conclusion::Valid);
}

#[test]
fn reads_in_different_orders_leave_a_session_guarantee_undecided() {
    let is_it = |case: &Case| case.kind == Kind::IncompatibleOrder;
    let case = cases().into_iter().find(is_it).expect("it is there");
    let options = case
        .options()
        .with_consistency_models(vec!["read-your-writes".to_owned()]);
    let verdict = check(&history(&case, "bad"), &options).expect("a verdict");
    assert_eq!(verdict.verdict, Conclusion::Unknown, "{}", verdict.sentence);
}

#[test]
fn whatever_a_history_cannot_show_is_listed_as_not_checked() {
    let settings = r#"{"process":"sampler","type":"ok","f":"config","value":{}}"#;
    let history = read_from(Cursor::new(settings), "settings").expect("a history");
    let verdict = check(&history, &Options::default()).expect("a verdict");
    let names = Kind::of_logs().map(|kind| kind.anomaly().name);
    let checked: Vec<_> = names
        .filter(|name| !verdict.not_checked.contains_key(*name))
        .collect();
    // These need nothing that a history can leave out.
    assert_eq!(
        checked,
        ["empty-transaction-graph", "non-unique-write", "fatal-error"]
    );
}

#[test]
fn each_is_explained_with_a_picture_in_which_nothing_is_cut_off() {
    for case in cases() {
        let explanation = explained(&case, &history(&case, "bad"), &case.options());
        let name = case.name();
        assert!(
            !explanation.sentence.is_empty() && !explanation.clause.is_empty(),
            "{name}"
        );
        let field_by_field = explanation.sentence.contains(" · ");
        assert!(
            !field_by_field,
            "{name} is told in a sentence: {}",
            explanation.sentence
        );
        assert!(
            explanation.sentence.ends_with('.'),
            "{name}: a sentence ends: {}",
            explanation.sentence
        );
        let drawn = explanation.picture.items.len() > 5;
        assert!(
            drawn || case.kind == Kind::EmptyTransactionGraph,
            "{name} has a picture"
        );
        within_bounds(&name, &explanation.picture);
        assert_no_overlap(&name, &explanation.picture);
        let text = svg::document(&explanation.picture, Theme::Light);
        assert!(text.starts_with("<svg") && !text.contains("NaN"), "{name}");
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("a.png");
        png::write(&explanation.picture, Theme::Dark, &path).expect("it can be drawn");
    }
}

/// Left, top, right, bottom.
type Area = (f64, f64, f64, f64);

fn area(shape: &Shape) -> Option<Area> {
    let of_points = |points: &mut dyn Iterator<Item = &(f64, f64)>| {
        let start = (f64::MAX, f64::MAX, f64::MIN, f64::MIN);
        let all = points.fold(start, |(a, b, c, d), &(x, y)| {
            (a.min(x), b.min(y), c.max(x), d.max(y))
        });
        (all.0 <= all.2).then_some(all)
    };
    match shape {
        Shape::Rect(frame, _) => Some((frame.x, frame.y, frame.right(), frame.bottom())),
        Shape::Path { parts, .. } | Shape::Area { parts, .. } => {
            of_points(&mut parts.iter().flatten())
        }
        Shape::Marks { points, .. } => of_points(&mut points.iter()),
        Shape::Text { .. } => text_area(shape).map(|(_, area)| area),
    }
}

fn text_area(shape: &Shape) -> Option<(&str, Area)> {
    use checker_draw::Anchor;
    let Shape::Text { at, text, style } = shape else {
        return None;
    };
    let size = style.size;
    let width = style.width(text);
    let left = match style.anchor {
        Anchor::Start => at.0,
        Anchor::Middle => at.0 - width / 2.0,
        Anchor::End => at.0 - width,
    };
    Some((
        text,
        (left, at.1 - size * 0.8, left + width, at.1 + size * 0.2),
    ))
}

fn within_bounds(name: &str, scene: &Scene) {
    for item in &scene.items {
        if let Some((left, top, right, bottom)) = area(&item.shape) {
            let inside = left >= -0.5
                && top >= -0.5
                && right <= scene.size.0 + 0.5
                && bottom <= scene.size.1 + 0.5;
            assert!(
                inside,
                "{name}: {:?} is outside of {:?}",
                item.shape, scene.size
            );
        }
    }
}

/// Asserts that no two texts overlap.
fn assert_no_overlap(name: &str, scene: &Scene) {
    let texts: Vec<_> = scene
        .items
        .iter()
        .filter_map(|i| text_area(&i.shape))
        .collect();
    for (at, (one, a)) in texts.iter().enumerate() {
        for (other, b) in &texts[at + 1..] {
            let overlap = a.0 < b.2 - 1.0 && b.0 < a.2 - 1.0 && a.1 < b.3 - 1.0 && b.1 < a.3 - 1.0;
            assert!(!overlap, "{name}: `{one}` lies upon `{other}`");
        }
    }
}

/// Whether a subset of the history still shows the same finding.
fn still_shows(case: &Case, explanation: &Explanation, part: &History) -> bool {
    let verdict = check(part, &case.options()).expect("a verdict");
    // A forbidden finding must also be forbidden in the subset.
    let found = if explanation.allowed {
        vec![&verdict.anomalies, &verdict.allowed]
    } else {
        vec![&verdict.anomalies]
    };
    let found = found.iter().filter_map(|all| all.get(case.kind.name()));
    let mut details = found.flat_map(|details| match details {
        serde_json::Value::Array(all) => all.clone(),
        one => vec![one.clone()],
    });
    details.any(|detail| {
        let alike = |field: &str| detail.get(field) == explanation.detail.get(field);
        let keys = |detail: &serde_json::Value| -> Vec<String> {
            let unseen = detail.get("unseen").and_then(serde_json::Value::as_object);
            unseen.map_or_else(Vec::new, |unseen| unseen.keys().cloned().collect())
        };
        alike("key") && alike("value") && keys(&detail) == keys(&explanation.detail)
    })
}

#[test]
fn a_witness_shows_it_alone_and_nothing_smaller_does() {
    for case in cases() {
        let whole = history(&case, "bad");
        let explanation = explained(&case, &whole, &case.options());
        let name = case.name();
        assert!(explanation.witness_is_minimal, "{name}");
        // The witness still shows the finding after a round trip through a file.
        let mut text = Vec::new();
        explanation.part.write_to(&mut text).expect("memory");
        let part = read_from(Cursor::new(&text), "witness").expect("a history");
        assert!(
            still_shows(&case, &explanation, &part),
            "{name}: {}",
            String::from_utf8_lossy(&text)
        );
        let ids: Vec<OpId> = whole.iter().map(|(id, _)| id).collect();
        let ids: Vec<OpId> = ids
            .into_iter()
            .filter(|&id| !whole.is_context(id))
            .collect();
        for bits in 0u32..1 << ids.len() {
            if bits.count_ones() as usize >= explanation.witness.len() {
                continue;
            }
            let chosen = ids.iter().enumerate().filter(|(at, _)| bits >> at & 1 == 1);
            let chosen: Vec<OpId> = chosen.map(|(_, &id)| id).collect();
            if !passes_are_whole(&whole, &chosen) {
                continue;
            }
            let smaller = whole.subset(&chosen);
            assert!(
                !still_shows(&case, &explanation, &smaller),
                "{name}: {:?} show it, not only {:?}",
                chosen
                    .iter()
                    .map(|&id| whole.op(id).index)
                    .collect::<Vec<_>>(),
                explanation.witness
            );
        }
    }
}

/// A finding among thousands of operations is explained as well as one among three: by few
/// operations, with a picture of its context, and with a witness that shows no other anomaly.
#[test]
fn so_is_a_finding_in_a_long_history() {
    for (model, injection) in [Model::Kafka, Model::ListAppend]
        .iter()
        .flat_map(|&model| Injection::ALL.iter().map(move |&one| (model, one)))
        .filter(|(model, one)| one.shown_by(*model))
    {
        let mut plan = Plan {
            seed: 3,
            model,
            operations: 1500,
            clients: 10,
            inject: vec![(injection, 0.004)],
            ..Plan::default()
        };
        let mut options = Options::default().with_model(model);
        injection.demand(&mut plan, &mut options);
        let mut text = Vec::new();
        generate(&plan, &mut text).expect("memory");
        let history = read_from(Cursor::new(&text), "generated").expect("a history");
        let name = format!("{model:?}/{}", injection.name());
        let finding = format!("{}/1", injection.name());
        let explanation = explain(&history, &options, &finding.parse().expect("a name"));
        let explanation = explanation.unwrap_or_else(|error| panic!("{name}: {error}"));
        assert!(
            explanation.witness.len() <= 6,
            "{name}: {:?}",
            explanation.witness
        );
        within_bounds(&name, &explanation.picture);
        assert_no_overlap(&name, &explanation.picture);
        let mut text = Vec::new();
        explanation.part.write_to(&mut text).expect("memory");
        let part = read_from(Cursor::new(&text), "witness").expect("a history");
        let verdict = check(&part, &options).expect("a verdict");
        let types: Vec<_> = verdict.totals.keys().map(String::as_str).collect();
        assert_eq!(types, [injection.name()], "{name}: {}", verdict.sentence);
    }
}

/// Whether each chosen full read comes with its polls.
fn passes_are_whole(history: &History, chosen: &[OpId]) -> bool {
    let passes = history
        .drains
        .iter()
        .filter(|drain| chosen.contains(&drain.op));
    passes.into_iter().all(|drain| {
        let pass = history.op(drain.op);
        let mut polls = history.iter().filter(|(_, op)| {
            op.process == pass.process
                && op.invoked.seq > pass.invoked.seq
                && op.completed.seq < pass.completed.seq
        });
        polls.all(|(id, _)| chosen.contains(&id))
    })
}

/// `docs/anomalies.md`.
fn documented() -> String {
    let mut text = String::from(DOC);
    for (model, heading, last) in [
        (Model::Kafka, "Kafka-like logs", "under the profile `safe`"),
        (
            Model::ListAppend,
            "Lists (`--model list-append`)",
            "weakest models ruled out",
        ),
    ] {
        text += &format!("\n## {heading}\n\n| type | what it is | usual cause | example | ");
        text += &format!("{last} |\n|---|---|---|---|---|\n");
        for case in cases().iter().filter(|case| case.model == model) {
            text += &row(case);
        }
        let all = Kind::ALL.iter();
        let absent = all.filter_map(|&kind| Some((kind.name(), table::why_not(kind, model)?)));
        for same in absent.collect::<Vec<_>>().chunk_by(|a, b| a.1 == b.1) {
            let names: Vec<_> = same.iter().map(|(name, _)| *name).collect();
            text += &format!(
                "\n`{}` have no example: {}.\n",
                names.join("`, `"),
                same[0].1
            );
        }
    }
    text
}

fn row(case: &Case) -> String {
    let anomaly = case.kind.definition();
    let name = anomaly.name;
    let (meaning, cause) = match name.rsplit_once('-') {
        Some((class, "process")) => (
            format!("`{class}` with one client's order of operations."),
            "",
        ),
        Some((class, "realtime")) => (format!("`{class}` with real-time order."), ""),
        _ => (anomaly.meaning.to_owned(), anomaly.cause),
    };
    let judged = match case.model {
        Model::Kafka => {
            let clause = Profile::named("safe").expect("a profile").clause(case.kind);
            format!(
                "**{}**<br>{}<br>Source: {}",
                clause.allowed.says(),
                clause.why,
                clause.source
            )
        }
        Model::ListAppend => match anomaly.lists.and_then(|lists| lists.under_every_model) {
            Some(why) => format!("always reported: {why}"),
            None => Vec::from_iter(models::ruled_out([name]).0).join(", "),
        },
    };
    let link = |which| format!("[{which}](../checker/{})", case.place(which));
    let mut example = format!("{}, {}", link("bad"), link("good"));
    let arguments = case.arguments().replace(" --model list-append", "");
    if !arguments.is_empty() {
        example += &format!(" with `{}`", arguments.trim());
    }
    let file = case.file();
    format!("| [`{name}`](../{file}) | {meaning} | {cause} | {example} | {judged} |\n")
}

const DOC: &str = "\
# Everything that the checker finds

The name of each type leads to its exact definition. `checker profiles` says what the other profiles
allow. `UPDATE_DOCS=1 cargo test -p checker --test suite gallery` writes this page from the
definitions; see [how to add one](dev.md#add-an-anomaly).

Each type has a bad history that shows it, small enough to be read, and a good one beside it that
looks alike and does not: `checker/tests/gallery/MODEL/TYPE/{bad,good}.jsonl`. To see one explained,
with a picture, and the fewest operations that show it as a history of their own:

```sh
cargo run -p checker -- explain checker/tests/gallery/kafka/lost-write/bad.jsonl lost-write/1 \\
    --png lost.png --svg lost.svg --witness small.jsonl
cargo run -p checker --example gallery -- /tmp/gallery      # every picture, on one page
```

What `--witness` writes is an excerpt and says so (`excerpt` in its `config` event): what it leaves
out is not missing, so a check of it looks for that one type alone.
";

#[test]
fn the_page_about_anomalies_is_true() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/anomalies.md");
    let expected = documented();
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(&path, &expected).expect("it can be written");
    }
    let there = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        there == expected,
        "docs/anomalies.md is out of date: UPDATE_DOCS=1 writes it"
    );
}
