//! The cases, in one file for each area. To add one, add a function to that file's `cases!`.
//!
//! Its doc comment is its sentence, and its name must never change. With `each`, it runs once for
//! every advertised version of that API. Use `expect` for what would cost a client its data or its
//! progress, and `compare` for the rest. Try it on Apache Kafka first.

use checker_base::suggest::nearest;
use checker_history::conformance::{CaseResult, Status};
use futures_util::future::LocalBoxFuture;
use kafka_protocol::messages::ApiKey;

use crate::client::{Client, Outcome, definition};

macro_rules! cases {
    ($(
        $(#[doc = $doc:literal])+
        #[case($source:literal $(, each = $api:ident)?)]
        async fn $name:ident($client:ident: &Client) -> Outcome $body:block
    )+) => {
        $(async fn $name($client: &Client) -> Outcome $body)+

        pub(super) const CASES: &[super::Case] = &[$(super::Case {
            module: module_path!(),
            function: stringify!($name),
            about: concat!($($doc),+),
            source: $source,
            each: [$(Some($api),)? None][0],
            run: |client| Box::pin($name(client)),
        }),+];
    };
}

mod compression;
mod configs;
mod connection;
mod consumer_groups;
mod delete_records;
mod fetch;
mod fetch_sessions;
mod groups;
mod idempotence;
mod list_offsets;
mod metadata;
mod mixed_log;
mod offsets;
mod produce;
mod records;
mod retention;
mod topics;
mod transactions;

mod prelude {
    pub use checker_history::conformance::Status;
    pub use harness_base::record::Record;
    pub use harness_kafka::kafka::Codec;
    pub use kafka_protocol::messages::ApiKey::*;
    pub use serde_json::{Value as Json, json};

    pub use crate::client::*;
}

/// One thing that a broker must do.
pub struct Case {
    module: &'static str,
    function: &'static str,
    about: &'static str,
    source: &'static str,
    pub(crate) each: Option<ApiKey>,
    pub(crate) run: fn(&Client) -> LocalBoxFuture<'_, Outcome>,
}

pub fn all() -> impl Iterator<Item = &'static Case> {
    [
        connection::CASES,
        metadata::CASES,
        topics::CASES,
        configs::CASES,
        produce::CASES,
        records::CASES,
        compression::CASES,
        fetch::CASES,
        fetch_sessions::CASES,
        list_offsets::CASES,
        delete_records::CASES,
        mixed_log::CASES,
        retention::CASES,
        idempotence::CASES,
        offsets::CASES,
        groups::CASES,
        consumer_groups::CASES,
        transactions::CASES,
    ]
    .into_iter()
    .flatten()
}

impl Case {
    /// Such as `fetch/inside-a-batch`.
    pub fn name(&self) -> String {
        format!(
            "{}/{}",
            self.module.rsplit("::").next().unwrap_or_default(),
            self.function
        )
        .replace('_', "-")
    }

    pub(crate) fn name_in(&self, version: Option<i16>) -> String {
        version.map_or(self.name(), |it| format!("{}/v{it}", self.name()))
    }

    /// Its result if it passes.
    pub fn result(&self, version: Option<i16>) -> CaseResult {
        let mut result = CaseResult::default();
        (result.name, result.version, result.status) =
            (self.name_in(version), version, Status::Passes);
        (result.about, result.source) = (self.about.trim().to_owned(), self.source.to_owned());
        result.api = self.each.map(|it| format!("{it:?}")).unwrap_or_default();
        result
    }
}

/// Whether `pattern` is `all`, the name, or a part of it up to a slash.
pub fn matches(pattern: &str, name: &str) -> bool {
    let rest = name.strip_prefix(pattern.trim_end_matches(['/', '*']));
    pattern == "all" || rest.is_some_and(|it| it.is_empty() || it.starts_with('/'))
}

/// Refuses a pattern that matches no case, with a suggestion.
pub fn check_pattern(pattern: &str) -> Result<(), String> {
    let versions = |case: &Case| {
        case.each
            .into_iter()
            .flat_map(|it| 0..=definition(it)[0].last_version)
    };
    let names = Vec::from_iter(all().map(Case::name));
    let mut with_versions = all().flat_map(|case| versions(case).map(|it| case.name_in(Some(it))));
    if names.iter().any(|it| matches(pattern, it)) || with_versions.any(|it| it == pattern) {
        return Ok(());
    }
    let areas = names.iter().filter_map(|it| it.split('/').next());
    let fix = match nearest(pattern, areas.chain(names.iter().map(String::as_str))) {
        Some(near) => format!("did you mean `{near}`?"),
        None => "`harness conform --list` lists them".to_owned(),
    };
    Err(format!("there is no case `{pattern}`; {fix}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_is_an_area_a_case_or_one_version() {
        for pattern in [
            "all",
            "fetch",
            "fetch/",
            "fetch/returns-records",
            "fetch/returns-records/v12",
        ] {
            assert!(matches(pattern, "fetch/returns-records/v12"), "{pattern}");
            assert_eq!(check_pattern(pattern), Ok(()));
        }
        assert!(!matches("fetch", "fetch-sessions/close"));
        assert!(!matches(
            "fetch/returns-records/v1",
            "fetch/returns-records/v12"
        ));
        assert!(
            check_pattern("fech")
                .unwrap_err()
                .ends_with("did you mean `fetch`?")
        );
        assert!(check_pattern("").is_err());
    }
}
