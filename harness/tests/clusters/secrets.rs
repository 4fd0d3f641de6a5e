//! A marked secret in every kind of input reaches no output, even if the harness is killed.
//! `application_containers` has the same test for containers.

use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use flate2::read::GzDecoder;
use test_needs::needs;

use crate::addresses::own_address;
use crate::support::{HARNESS, harness, until};

/// Every secret begins with it, so a secret that is cut short is found too.
const MARK: &str = "PLANTED";
const FLAGS: &str = "--target target.toml --runtime namespaces --broker-config-file \
    server.properties --application application.toml --nemesis none --messages 100 --no-restart";
const COMMAND: [&str; 9] = [
    "--",
    "sh",
    "app.sh",
    "--password",
    "PLANTED 'q\"1",
    "--db=postgres://shop:PLANTEDurl2@db.invalid/x",
    r#"{"apiKey": "PLANTEDjson3"}"#,
    "-p",
    "PLANTEDenv4",
];
const SUPPLIED: [(&str, &str); 4] = [
    ("HARNESS_SECRET_PASSWORD", "PLANTED 'q\"1"),
    ("HARNESS_SECRET_SHOP_PASSWORD", "PLANTEDurl2"),
    ("HARNESS_SECRET_APIKEY", "PLANTEDjson3"),
    ("HARNESS_SECRET_DB_PASSWORD", "PLANTEDenv4"),
];
/// Prints all that it knows. With `STAYS`, it stops in the middle of a secret.
const APPLICATION: &str = r#"
printf '%s\n' "$@" >arguments
echo "arguments: $*"
env | grep -E 'PLANTED|^A_' >&2
printf 'login failed for %s, last words %.9s' "$SHOP_TOKEN" "$DB_PASSWORD"
[ -n "$STAYS" ] && sleep 180
echo "${DB_PASSWORD#?????????}"
exit 1
"#;
const APPLICATION_FILE: &str = r#"
env.SHOP_TOKEN = "PLANTEDfile\\5"
setup = "echo psql --password PLANTEDsetup6 >&2"
"#;

/// A working directory, in which the harness runs as in a job of GitHub Actions.
struct Job(tempfile::TempDir);

impl Job {
    fn new() -> Self {
        let job = Self(tempfile::tempdir().unwrap());
        fs::create_dir(job.path("results")).unwrap();
        fs::create_dir(job.path("tmp")).unwrap();
        job
    }

    fn with_application() -> Self {
        let job = Self::new();
        let target = format!(
            r#"brokers = 1
            entrypoint = ['sh', '-c', 'cat "$0/conf"; echo "$STORE_SECRET $DB_PASSWORD"; exec "$@"',
              '{{{{ config }}}}']
            command = ['{HARNESS}', 'broker', '--id=1', '--voters=1@{{{{ ip }}}}:9094',
              '--data-dir={{{{ data }}}}', '--client-listen=0.0.0.0:9092',
              '--client-advertised={{{{ advertised }}}}', '--replication-listen={{{{ ip }}}}:9093',
              '--controller-listen={{{{ ip }}}}:9094']
            ports = {{ client = 9092, replication = 9093, controller = 9094 }}
            env.STORE_SECRET = 'PLANTEDtarget7'
            files.conf = "{{{{ settings | lines('{{key}}={{value}}') }}}}\npassword=PLANTEDconf8\n""#
        );
        job.write("target.toml", &target);
        job.write("server.properties", "vendor.login=PLANTEDproperty9\n");
        job.write(
            "harness.toml",
            "broker-config = ['a.secret=PLANTEDsetting10']",
        );
        job.write("application.toml", APPLICATION_FILE);
        job.write("app.sh", APPLICATION);
        job
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    fn command(&self, words: &str) -> Command {
        let terminal = File::create(self.path("results/terminal")).unwrap();
        let mut command = harness(words);
        command.current_dir(&self.0).env("TMPDIR", self.path("tmp"));
        command.env("GITHUB_ACTIONS", "true");
        command.env("GITHUB_STEP_SUMMARY", self.path("results/job-summary"));
        command.env("DB_PASSWORD", "PLANTEDenv4");
        // These are words and numbers of a history.
        command.envs([
            ("A_PASSWORD", "1"),
            ("A_TOKEN", "invoke"),
            ("A_SECRET", "ok"),
        ]);
        command
            .stdout(terminal.try_clone().unwrap())
            .stderr(terminal);
        command
    }

    #[track_caller]
    fn assert_runs(&self, command: &mut Command, code: i32, text: &str) {
        let status = command.status().unwrap();
        let printed = self.read("results/terminal");
        assert_eq!(status.code(), Some(code), "{printed}");
        assert!(printed.contains(text), "no `{text}` in:\n{printed}");
        assert_no_secret_in(&self.path("results"));
    }
}

/// Searches every file below `dir`, and the contents of archives.
#[track_caller]
pub fn assert_no_secret_in(dir: &Path) {
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            assert_no_secret_in(&path);
            continue;
        }
        let mut bytes = fs::read(&path).unwrap_or_default();
        if path.extension().is_some_and(|extension| extension == "gz") {
            let mut archive = GzDecoder::new(File::open(&path).unwrap());
            archive.read_to_end(&mut bytes).unwrap();
        }
        let text = String::from_utf8_lossy(&bytes);
        let line = text.lines().find(|line| line.contains(MARK));
        assert_eq!(line, None, "{}", path.display());
    }
}

#[needs(namespaces)]
#[test]
fn no_output_has_a_secret_and_a_replay_gets_them_back() {
    let job = Job::with_application();
    let mut dry_run = job.command(&format!("exec {FLAGS} --dry-run"));
    job.assert_runs(dry_run.args(COMMAND), 0, "app.sh");
    let mut run = job.command(&format!("exec {FLAGS} --time 1"));
    job.assert_runs(run.args(COMMAND), 1, "exited with code 1");
    let arguments = COMMAND[3..].join("\n") + "\n";
    assert_eq!(job.read("arguments"), arguments);
    assert!(
        job.read("results/job-summary")
            .contains("[hidden:PASSWORD]")
    );
    assert!(
        job.read("results/latest/brokers/1.log")
            .contains("password=****")
    );
    assert!(
        job.read("results/latest/setup.log")
            .contains("--password ****")
    );
    assert!(
        job.read("results/latest/history.jsonl")
            .contains(r#""type":"invoke""#)
    );
    job.assert_runs(&mut job.command("bundle"), 0, "application.log");

    fs::remove_file(job.path("arguments")).unwrap();
    let schedule = "run --schedule results/latest/schedule.toml";
    for words in ["replay results/latest", "shrink results/latest", schedule] {
        let mut command = job.command(words);
        command.env("HARNESS_SECRET_A_SECRET", "PLANTEDsetting10");
        job.assert_runs(&mut command, 64, "set HARNESS_SECRET_PASSWORD to");
    }
    assert!(!job.path("arguments").exists());
    let mut replay = job.command("replay results/latest");
    replay
        .envs(SUPPLIED)
        .env("HARNESS_SECRET_A_SECRET", "PLANTEDsetting10");
    job.assert_runs(&mut replay, 1, "exited with code 1");
    assert_eq!(job.read("arguments"), arguments);
}

#[needs(namespaces)]
#[test]
fn a_killed_run_leaves_last_words_and_no_secret() {
    let job = Job::with_application();
    let mut command = job.command(&format!("exec {FLAGS} --time 180"));
    let mut run = command.args(COMMAND).env("STAYS", "1").spawn().unwrap();
    until("the application's last words", || {
        assert_eq!(
            run.try_wait().unwrap(),
            None,
            "{}",
            job.read("results/terminal")
        );
        job.read("results/latest/application.log")
            .contains("last words")
    });
    run.kill().unwrap();
    run.wait().unwrap();
    assert_no_secret_in(&job.path("results"));
    assert!(
        job.read("results/latest/brokers/1.log")
            .contains("vendor.login=****")
    );
}

#[test]
fn the_runs_of_a_series_get_the_secrets_that_its_record_lacks() {
    let job = Job::new();
    let mut series = job.command(
        "exec --runtime local --brokers 1 --nemesis none --time 1 --messages 100 --no-restart \
         --seeds 2 -- sh -c",
    );
    series.args([r#"echo "$1" | tee -a got"#, "--token", "PLANTEDseries1"]);
    job.assert_runs(&mut series, 0, "");
    assert_eq!(job.read("got"), "PLANTEDseries1\n".repeat(2));
}

#[test]
fn a_driver_or_an_adapter_that_fails_reveals_no_secret() {
    let job = Job::new();
    let driver = format!(
        r#"[commands]
        start = 'API_TOKEN=PLANTEDdriver1; echo "denied $API_TOKEN $DB_PASSWORD"; exit 1'
        kill = 'true'
        [[node]]
        id = 1
        address = "{}:9092""#,
        own_address()
    );
    job.write("driver.toml", &driver);
    let mut run = job.command("--driver driver.toml --nemesis none --no-restart");
    job.assert_runs(&mut run, 5, "denied ****");

    let adapter = r#"sh -c 'echo "denied $1" >&2' --token PLANTEDadapter2"#;
    let mut run = job.command("--runtime local --client-command");
    job.assert_runs(run.arg(adapter), 5, "denied ****");
}
