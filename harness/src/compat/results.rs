//! Stored runs and their index, with the checker's frozen digest.

pub mod stored {
    pub use harness_results::compat::Run;
    pub use harness_results::stored::{
        ACCEPTED, DRAWN, RunFile, SHRUNK, Setup, Setups, Sort, Sorts, is_drawn, night,
    };

    pub mod series {
        pub use harness_results::stored::series::{FOLDER, Plan, Progress, SCHEMA, Writer};
    }

    #[derive(Default)]
    #[non_exhaustive]
    pub struct Found {
        pub runs: Vec<Run>,
        pub series: Vec<series::Progress>,
        pub unreadable: Vec<String>,
    }

    #[must_use]
    pub fn find(dir: &std::path::Path, depth: usize) -> Found {
        let found = harness_results::stored::find(dir, depth);
        Found {
            runs: found.runs.into_iter().map(Run::from).collect(),
            series: found.series,
            unreadable: found.unreadable,
        }
    }
}

pub mod index {
    pub use harness_index::{IndexArgs, main, refresh};
}
