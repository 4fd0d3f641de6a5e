//! Every anomaly type of each model, with its source file and the options that detect it.

use std::path::{Path, PathBuf};

use checker::api::{Model, Options};
use checker_analysis::Kind;

/// One type in one model.
pub struct Case {
    pub kind: Kind,
    pub model: Model,
}

impl Case {
    pub fn name(&self) -> String {
        format!("{}/{}", self.folder(), self.kind.name())
    }

    fn folder(&self) -> &'static str {
        match self.model {
            Model::Kafka => "kafka",
            Model::ListAppend => "list-append",
        }
    }

    /// The good or the bad history.
    pub fn path(&self, which: &str) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join(self.place(which))
    }

    /// The same path, relative to the crate.
    pub fn place(&self, which: &str) -> String {
        format!("tests/gallery/{}/{which}.jsonl", self.name())
    }

    /// The options that detect it: write-write dependencies if needed, and for process-order
    /// anomalies a model that requires no more than process order.
    pub fn options(&self) -> Options {
        Options::default()
            .with_model(self.model)
            .with_ww_deps(self.model == Model::Kafka && self.kind.name().starts_with("G0"))
            .with_consistency_models(self.demanded().into_iter().map(str::to_owned).collect())
    }

    fn demanded(&self) -> Option<&'static str> {
        let name = self.kind.name();
        match name {
            "missed-write-seen-earlier" => Some("monotonic-atomic-view"),
            "missed-write-seen" => Some("read-atomic"),
            "missed-write-cause" => Some("causal-cerone"),
            "missed-write-own" => Some("read-your-writes"),
            "missed-write-read-before" => Some("monotonic-reads"),
            "missed-write-written-before" => Some("monotonic-writes"),
            "missed-write-read-by-writer" => Some("writes-follow-reads"),
            "missed-write-session-cause" => Some("causal"),
            _ if name.ends_with("-process") || name.starts_with("strong-session") => {
                Some("strong-session-serializable")
            }
            _ => None,
        }
    }

    /// The same options as command-line arguments.
    pub fn arguments(&self) -> String {
        let mut arguments = String::new();
        if self.model == Model::ListAppend {
            arguments += " --model list-append";
        }
        if self.options().ww_deps {
            arguments += " --ww-deps";
        }
        if let Some(model) = self.demanded() {
            arguments += &format!(" --consistency-model {model}");
        }
        arguments
    }

    /// The file with its definition.
    pub fn file(&self) -> String {
        format!("checker/analysis/src/anomalies/{}", self.kind.file())
    }
}

/// Returns the reason if no history can show this type in that model.
pub fn why_not(kind: Kind, model: Model) -> Option<&'static str> {
    match (model, kind) {
        (Model::Kafka, Kind::G0Process | Kind::G1cProcess) => Some(
            "one client's order is part of real-time order, which logs always have, so such a \
             cycle is named `-realtime`",
        ),
        (
            Model::ListAppend,
            Kind::ExistsPl1
            | Kind::ExistsPl2
            | Kind::ExistsPlSi
            | Kind::ExistsPl299
            | Kind::ExistsPl3
            | Kind::ExistsSessionSerializable
            | Kind::ExistsPlSs,
        ) => Some(
            "a class of cycles always shows the same and is named instead, unless \
             only `--anomalies` asks for them",
        ),
        _ => None,
    }
}

/// Every type of every model that a history can show.
pub fn cases() -> Vec<Case> {
    let logs = Kind::of_logs().map(|kind| Case {
        kind,
        model: Model::Kafka,
    });
    let lists = Kind::of_lists().map(|kind| Case {
        kind,
        model: Model::ListAppend,
    });
    logs.chain(lists)
        .filter(|case| why_not(case.kind, case.model).is_none())
        .collect()
}
