//! What can be tested without Kubernetes. `ci/nightly kubernetes` tests the rest on a real one.

use crate::support::{self, assert_runs};

const TARGET: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../targets/kubernetes");

#[test]
fn the_schedule_that_is_shipped_fits_its_driver() {
    let mut dry = support::harness("--driver driver.toml --schedule schedule.toml --dry-run");
    assert_runs(dry.current_dir(TARGET), 0, "isolate");
    let mut clients =
        support::harness("--driver driver.toml --nemesis partition --cut-clients --dry-run");
    assert_runs(clients.current_dir(TARGET), 64, "no clients");
}
