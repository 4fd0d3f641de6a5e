//! Builds the values for `templates/coverage.html`: what the newest hunts have covered.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use checker_base::text::{count, plural};
use harness_run::results::stored::coverage::Coverage;

/// The number of hunts that are shown.
const HUNTS: usize = 32;

pub struct Hunt<'a> {
    pub heading: String,
    pub findings: &'a [String],
    pub tables: Vec<Table<'a>>,
    pub lists: Vec<List>,
}

pub struct Table<'a> {
    pub subject: &'static str,
    pub unit: String,
    /// The highest count comes first.
    pub rows: Vec<(&'a str, String)>,
}

pub struct List {
    pub heading: &'static str,
    pub items: Vec<String>,
}

/// The newest comes first.
pub fn hunts(all: &[Coverage]) -> Vec<Hunt<'_>> {
    let mut newest = Vec::from_iter(all);
    newest.sort_by_key(|coverage| Reverse(&coverage.ended));
    newest.into_iter().take(HUNTS).map(hunt).collect()
}

fn hunt(coverage: &Coverage) -> Hunt<'_> {
    let of_runs = format!("Runs, of {}", count(coverage.runs));
    let of_workloads = format!("Workloads, of {}", count(coverage.workloads));
    let mut tables = vec![
        table("Accepted finding", &of_runs, &coverage.accepted),
        table("Situation", &of_runs, &coverage.situations),
        table("What clients did", &of_workloads, &coverage.actions),
        table("Fault", "Took effect", &coverage.faults),
    ];
    tables.retain(|table| !table.rows.is_empty());
    Hunt {
        heading: format!(
            "The hunt from seed {}, as of {}, after {}",
            coverage.seed,
            coverage.ended,
            plural(coverage.runs, "run", "runs")
        ),
        findings: &coverage.findings,
        tables,
        lists: lists(coverage),
    }
}

fn table<'a>(subject: &'static str, unit: &str, counts: &'a BTreeMap<String, u64>) -> Table<'a> {
    let mut counts = Vec::from_iter(counts);
    counts.sort_by_key(|(_, times)| Reverse(**times));
    let rows = counts.into_iter().map(|(name, times)| match times {
        0 => (name.as_str(), "never".to_owned()),
        _ => (name.as_str(), count(*times)),
    });
    Table {
        subject,
        unit: unit.to_owned(),
        rows: rows.collect(),
    }
}

fn lists(coverage: &Coverage) -> Vec<List> {
    let versions = coverage.unused_versions.iter();
    let versions = versions.map(|(api, versions)| with_versions(api, versions));
    let fields = coverage.unvaried_fields.iter();
    let fields = fields.map(|(api, fields)| format!("{api}: {}", fields.join(", ")));
    let refused = coverage.refused.iter();
    let refused = refused.map(|(setting, why)| format!("{setting}: {why}"));
    let mut lists = vec![
        List {
            heading: "Advertised APIs that the harness's own client never used",
            items: coverage.unused_apis.clone(),
        },
        List {
            heading: "Advertised versions that it never used",
            items: versions.collect(),
        },
        List {
            heading: "Fields that its requests never varied",
            items: fields.collect(),
        },
        List {
            heading: "Topic settings that the workloads never varied",
            items: coverage.unvaried_topic_settings.clone(),
        },
        List {
            heading: "Not drawn again",
            items: refused.collect(),
        },
    ];
    lists.retain(|list| !list.items.is_empty());
    lists
}

/// `Fetch v0-3 v12`
fn with_versions(api: &str, versions: &[i16]) -> String {
    let mut text = api.to_owned();
    for consecutive in versions.chunk_by(|version, next| version.checked_add(1) == Some(*next)) {
        match consecutive {
            [first, .., last] => text += &format!(" v{first}-{last}"),
            [only] => text += &format!(" v{only}"),
            [] => {}
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use harness_run::results::stored::coverage::SCHEMA;
    use harness_run::results::stored::series;

    use super::*;

    #[test]
    fn the_index_has_the_lists_of_a_hunt() {
        let out = tempfile::tempdir().expect("a folder");
        std::fs::create_dir(out.path().join(series::FOLDER)).expect("a folder");
        let coverage = Coverage {
            schema: SCHEMA,
            situations: [("a <lost> disk".to_owned(), 0), ("a tie".to_owned(), 2)].into(),
            unused_versions: [("Fetch".to_owned(), vec![0, 1, 2, 3, 12])].into(),
            ..Coverage::default()
        };
        coverage.write(out.path(), "night").expect("written");

        crate::index::refresh(out.path());

        let page = std::fs::read_to_string(out.path().join(crate::index::PAGE)).expect("the index");
        let position = |text| page.find(text).expect(text);
        assert!(position("a tie") < position(r#" disk</th><td class="num">never"#));
        assert!(page.contains("Fetch v0-3 v12"));
        assert!(!page.contains("<lost>") && !page.contains("Not drawn again"));
    }
}
