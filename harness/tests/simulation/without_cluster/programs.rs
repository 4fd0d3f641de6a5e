//! A user's applications and adapters that cannot work.

use tempfile::tempdir;

use crate::binary::{assert_exit, assert_runs, harness, run_in};

const LOCAL: &str = "--runtime local --brokers 1 --nemesis none";

#[test]
fn a_flag_of_pipelines_does_not_hide_a_mistake_in_the_file() {
    let dir = tempdir().unwrap();
    std::fs::write(dir.path().join("a.toml"), "[output]\nwen = 'id > 1'").unwrap();
    let words = format!("exec {LOCAL} --input-rate 50 --application a.toml -- true");
    assert_exit(&run_in(dir.path(), &words), 65, "`wen`");
}

#[test]
fn an_unfit_adapter_is_refused_before_a_cluster_starts() {
    let announcing = |feature: &str| {
        format!(r#"echo '{{"protocol":1,"library":"x","features":["{feature}"]}}'"#)
    };
    for (adapter, code, text) in [
        ("yes hello", 5, "printed `hello` as its announcement"),
        (
            "sh -c 'echo oops >&2; exit 3'",
            5,
            "code 3 before its announcement; it printed `oops`",
        ),
        ("no-such-adapter", 64, "there is no program"),
        (
            &announcing("consume"),
            5,
            "`consume` is none of the features",
        ),
        (
            &announcing("produce"),
            64,
            "needs the feature `transactions`",
        ),
    ] {
        let dir = tempdir().unwrap();
        let mut command = harness(LOCAL);
        command.args(["--transactions", "--client-command", adapter]);
        assert_runs(command.arg("--out").arg(dir.path()), code, text);
        assert!(!dir.path().join("latest").exists());
        // Only a failure of the test bed is a result.
        assert_eq!(dir.path().join("junit.xml").exists(), code == 5);
    }
}
