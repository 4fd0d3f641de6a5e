//! Identifies the build that a run tests: by the id of its image, or the checksum of its programs.

use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;
use std::sync::LazyLock;

use harness_base::threads::on_thread;
use harness_cluster::runtime::{self, Build, RuntimeKind};

use crate::config::Config;
use crate::flags;
use crate::source::ClusterSource;

/// It is also that of a simulated broker.
pub fn of_harness() -> Option<String> {
    static BUILD: LazyLock<Option<String>> =
        LazyLock::new(|| of_files(&[harness_base::invocation::executable().ok()?]));
    BUILD.clone()
}

/// `None` if the harness does not start the brokers.
pub(crate) async fn of_brokers(config: &Config, source: &ClusterSource) -> Option<String> {
    let ClusterSource::Managed(managed) = source else {
        return None;
    };
    let build = match (&managed.target, source.broker()) {
        (Some(target), _) => {
            let in_container = managed.kind == RuntimeKind::Docker;
            runtime::build_of(target, in_container, config.text(&flags::IMAGE)).await?
        }
        (None, reference) => Build::Files(vec![reference?.broker.path().to_owned()]),
    };
    match build {
        Build::Image(id) => Some(id),
        Build::Files(files) => on_thread("checksum", move || of_files(&files)).await,
    }
}

/// Their checksum and their length.
fn of_files(files: &[PathBuf]) -> Option<String> {
    let mut checksum = 0;
    let mut length = 0;
    for file in files {
        let mut reader = BufReader::with_capacity(1 << 20, File::open(file).ok()?);
        while let chunk @ [_, ..] = reader.fill_buf().ok()? {
            checksum = crc32c::crc32c_append(checksum, chunk);
            let read = chunk.len();
            reader.consume(read);
            length += read;
        }
    }
    (length > 0).then(|| format!("{checksum:08x}-{length}"))
}
