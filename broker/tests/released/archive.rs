//! Starts today's brokers on the data directories in an archive.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use broker_rules::config::BrokerConfig;
use flate2::read::GzDecoder;

use crate::platform::{Disk, server_runtime};
use crate::support::nodes::Nodes;

const DAY_SECONDS: u64 = 24 * 60 * 60;

/// The brokers start one day after the archive was written, so its contents never grow older.
pub fn start(name: &str, adjust: fn(&mut BrokerConfig)) -> Nodes {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released/data");
    let file = File::open(folder.join(format!("{name}.tar.gz"))).expect(name);
    let mut archive = tar::Archive::new(GzDecoder::new(file));
    let mut disks = BTreeMap::new();
    let mut last_written = 0;
    for entry in archive.entries().expect("an archive") {
        let mut entry = entry.expect("an entry");
        if entry.header().entry_type().is_dir() {
            continue;
        }
        last_written = last_written.max(entry.header().mtime().expect("a time"));
        let mut contents = Vec::new();
        entry.read_to_end(&mut contents).expect("a whole file");
        // Every file is in the folder `log` or `meta` of a data directory.
        let path = entry.path().expect("a path");
        let data_dir = path.ancestors().nth(2).expect("a data directory");
        let inside = path.strip_prefix(data_dir).expect("its ancestor");
        let disk = disks.entry(data_dir.to_owned()).or_insert_with(Disk::empty);
        let copied = disk.storage().replace(&disk.path().join(inside), &contents);
        copied.expect("the disk has room");
    }
    let next_day = i64::try_from(last_written + DAY_SECONDS).expect("a date");
    server_runtime().set_date(next_day * 1000);
    Nodes::start_on(disks.into_values().collect(), adjust)
}
