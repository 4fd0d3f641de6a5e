//! `--broker-config-file`: its values reach the brokers unchanged, and no result.

use std::collections::BTreeMap;
use std::fs;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::json;
use test_needs::needs;

use crate::support::{HARNESS, assert_exit, harness, stored};

/// The file names a database, to which nothing connects.
const WITH_FILE: &str = "--target target.toml --runtime namespaces --allow-outside-access \
                         --broker-config-file server.properties";
/// The target's seeded bug fails this case.
const CONFORM: &str = "conform --only list-offsets/time-of-a-batch --response-limit 10s";

/// Every secret has the word `INVENTED`.
const PROPERTIES: &str = r#"log.retention.ms=100000000
rsm.config.storage.azure.account.key=INVENTED\\kéy/0123+==
vendor.login=a.Module required name="bob" pw="INVENTEDjaas";
vendor.store=jdbc:postgresql://bob:INVENTEDurl@db.invalid/x
vendor.threads=1
INVENTEDstray
"#;

/// Logs the settings, and two passwords alone, before it starts the broker.
const TALKATIVE: &str = r#"cat "$0/server.properties"
printf 'rejected INVENTED%s\n' jaas url
[ -n "$FAIL_TO_START" ] && exit 1
exec "$@""#;

/// A working directory with a `target.toml` and a `server.properties`.
struct Project(tempfile::TempDir);

impl Project {
    fn new(target: &str, properties: &[u8]) -> Self {
        let project = Self(tempfile::tempdir().unwrap());
        let target = format!("brokers = 1\n{target}");
        fs::write(project.path("target.toml"), target).unwrap();
        fs::write(project.path("server.properties"), properties).unwrap();
        project
    }

    fn with_talkative_broker() -> Self {
        let target = format!(
            r#"entrypoint = ['sh', '-c', '''{TALKATIVE}''', '{{{{ config }}}}']
            command = ['{HARNESS}', 'broker', '--id=1', '--voters=1@{{{{ ip }}}}:9094',
              '--data-dir={{{{ data }}}}', '--client-listen=0.0.0.0:9092',
              '--client-advertised={{{{ advertised }}}}', '--replication-listen={{{{ ip }}}}:9093',
              '--controller-listen={{{{ ip }}}}:9094', '--seeded-bug=time-index-strict']
            ports = {{ client = 9092, replication = 9093, controller = 9094 }}
            files."server.properties" = "{{{{ settings | lines('{{key}}={{value}}') }}}}\n""#
        );
        Self::new(&target, PROPERTIES.as_bytes())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn command(&self, words: &str) -> Command {
        let mut command = harness(words);
        command.current_dir(self.0.path());
        command
    }

    fn run(&self, words: &str) -> Output {
        self.command(words).output().unwrap()
    }

    /// The files of the last run's bundle, by name.
    fn bundle(&self) -> BTreeMap<String, String> {
        let file = fs::File::open(self.path("results/latest/bug-report.tar.gz")).unwrap();
        let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(file));
        let mut files = BTreeMap::new();
        for entry in archive.entries().unwrap() {
            let mut entry = entry.unwrap();
            let mut bytes = Vec::new();
            entry.read_to_end(&mut bytes).unwrap();
            let name = entry.path().unwrap().display().to_string();
            files.insert(name, String::from_utf8_lossy(&bytes).into_owned());
        }
        files
    }

    #[track_caller]
    fn assert_bundle_has_no_secret(&self) {
        let files = self.bundle();
        assert!(files["bug-report/brokers/1.log"].contains("log.retention.ms=100000000"));
        for (name, text) in files {
            assert!(!text.contains("INVENTED"), "{name}: {text}");
        }
    }
}

#[track_caller]
fn assert_no_secret_in(dir: &Path) {
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            assert_no_secret_in(&path);
        } else if let Ok(bytes) = fs::read(&path) {
            let text = String::from_utf8_lossy(&bytes);
            assert!(!text.contains("INVENTED"), "{}", path.display());
        }
    }
}

#[track_caller]
fn assert_no_secret_printed(output: &Output) {
    let printed = [&output.stdout[..], &output.stderr].concat();
    let printed = String::from_utf8_lossy(&printed);
    assert!(!printed.contains("INVENTED"), "{printed}");
}

#[needs(namespaces)]
#[test]
fn no_secret_is_stored_and_a_replay_reads_the_file_again() {
    let project = Project::with_talkative_broker();
    let output = project.run(&format!("{CONFORM} {WITH_FILE}"));
    assert_exit(&output, 1, "list-offsets/time-of-a-batch");
    assert_no_secret_printed(&output);
    let results = project.path("results");
    assert_no_secret_in(&results);
    assert_eq!(
        stored(&results, "run.json")["config"]["broker-config"],
        json!({
            "log.retention.ms": "100000000",
            "rsm.config.storage.azure.account.key": "[hidden]",
            "vendor.login": "[hidden]",
            "vendor.store": "[hidden]",
            "vendor.threads": "[hidden]",
        })
    );
    assert_exit(&project.run("bundle"), 0, "Masked");
    project.assert_bundle_has_no_secret();
    assert!(project.bundle()["bug-report/brokers/1.log"].contains("broker=1 "));

    let mut from_elsewhere = project.command("replay latest --dry-run");
    let output = from_elsewhere.current_dir(&results).output().unwrap();
    assert_exit(&output, 64, "vendor.store names a database");

    fs::rename(project.path("server.properties"), project.path("moved")).unwrap();
    for command in ["replay", "shrink", "cause"] {
        let output = project.run(&format!("{command} results/latest"));
        assert_exit(&output, 64, "name it with --broker-config-file FILE");
        let output = project.run(&format!(
            "{command} results/latest --broker-config-file lost"
        ));
        assert_exit(&output, 64, "lost cannot be read");
    }
    let output = project.run("replay results/latest --broker-config-file moved");
    assert_exit(&output, 64, "moved:4: vendor.store");
    let output =
        project.run("replay results/latest --broker-config-file moved --allow-outside-access");
    assert_exit(&output, 1, "list-offsets/time-of-a-batch");
    assert_no_secret_in(&results);
}

#[needs(namespaces)]
#[test]
fn a_broker_that_fails_to_start_reveals_no_secret() {
    let project = Project::with_talkative_broker();
    for command in ["--nemesis none", "hunt --runs 1"] {
        let mut command = project.command(&format!("{command} {WITH_FILE}"));
        let output = command.env("FAIL_TO_START", "yes").output().unwrap();
        assert_exit(&output, 5, "rejected ************");
        assert_no_secret_printed(&output);
    }
    assert_no_secret_in(&project.path("results"));
}

#[needs(namespaces)]
#[test]
fn the_bundle_masks_what_an_earlier_release_has_stored() {
    let project = Project::with_talkative_broker();
    assert_exit(&project.run(&format!("{CONFORM} {WITH_FILE}")), 1, "");
    let results = project.path("results");
    let mut run = stored(&results, "run.json");
    run["config"]["broker-config"]["vendor.store"] = json!("INVENTEDold");
    fs::write(results.join("latest/run.json"), run.to_string()).unwrap();
    let log = "log.retention.ms=100000000\nrejected INVENTEDold\n";
    fs::write(results.join("latest/brokers/1.log"), log).unwrap();
    fs::remove_file(project.path("server.properties")).unwrap();

    let output = project.run("bundle");
    assert_exit(&output, 0, "not in the run's folder");
    assert_exit(&output, 0, "the logs were not searched again");
    project.assert_bundle_has_no_secret();
}

#[needs(docker)]
#[test]
fn a_dry_run_refuses_what_is_outside_the_test_cluster() {
    let properties = "s3.wal.path=0@s3://INVENTED?region=x\nmetrics.host=localhost\n\
                      tier.bucket=INVENTED\nnum.io.threads=4\nINVENTEDstray\n";
    let project = Project::new("", properties.as_bytes());
    let output = project.run(
        "--target kafka --runtime docker --broker-config-file server.properties \
         --broker-config tier.bucket=test --dry-run",
    );
    assert_exit(
        &output,
        64,
        "server.properties:1: s3.wal.path names a bucket",
    );
    assert_no_secret_printed(&output);
    let printed = String::from_utf8_lossy(&output.stderr);
    assert_eq!(printed.matches("outside the test cluster").count(), 1);
    for command in ["hunt", "conform"] {
        let output = project.run(&format!(
            "{command} --target kafka --runtime docker --broker-config-file server.properties \
             --dry-run"
        ));
        assert_exit(
            &output,
            64,
            "server.properties:1: s3.wal.path names a bucket",
        );
        assert_no_secret_printed(&output);
    }
}

/// Keeps its properties and its variable, and exits.
const COPYING: &str = r#"ports.client = 9092
command = ['sh', '-c', 'cp "$0/server.properties" rendered; printf "%s\n" "$ALL" >passed',
  '{{ config }}']
env.ALL = "{{ settings | commas('{value}') }}"
files."server.properties" = "{{ settings | lines('{key}={value}') }}\n"
"#;

const AWKWARD: &str = "a=C:\\\\data\\\\\nb\\:c : caf\\u00e9 \nd=\\ x\\ny=\\\n   z\ne=thé\n";

#[needs(namespaces)]
#[test]
fn values_reach_files_and_variables_unchanged() {
    let utf_16 = format!("\u{feff}{}", AWKWARD.replace('\n', "\r\n"));
    let utf_16 = utf_16.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let with_comment_in_latin_1 = [b"# Gr\xf6\xdfe\n", AWKWARD.as_bytes()].concat();
    for bytes in [AWKWARD.into(), with_comment_in_latin_1, utf_16] {
        let project = Project::new(COPYING, &bytes);
        assert_exit(&project.run(WITH_FILE), 5, "while starting");
        assert_eq!(
            fs::read_to_string(project.path("rendered")).unwrap(),
            "a=C:\\\\data\\\\\nb\\:c=caf\\u00e9 \nd=\\ x\\ny=z\ne=thé\n"
        );
        assert_eq!(
            fs::read_to_string(project.path("passed")).unwrap(),
            "C:\\data\\,café , x\ny=z,thé\n"
        );
    }
}

#[needs(namespaces)]
#[test]
fn values_that_may_be_secrets_reach_no_command_line() {
    let arguments = r#"'{{ config }}', "{{ settings | arguments('{key}={value}') }}"]"#;
    let target = COPYING.replace("'{{ config }}']", arguments);
    let project = Project::new(&target, AWKWARD.as_bytes());
    assert_exit(
        &project.run(WITH_FILE),
        64,
        "every user can read a command line",
    );
}

#[needs(namespaces, java)]
#[test]
fn java_reads_the_same_from_both_files() {
    const SAME: &str = r#"class Same {
      static java.util.Properties load(String name) throws Exception {
        var all = new java.util.Properties();
        all.load(new java.io.FileInputStream(name));
        System.out.println(all);
        return all;
      }
      public static void main(String[] names) throws Exception {
        System.exit(load("server.properties").equals(load("rendered")) ? 0 : 1);
      }
    }"#;
    let project = Project::new(COPYING, AWKWARD.as_bytes());
    assert_exit(&project.run(WITH_FILE), 5, "while starting");
    fs::write(project.path("Same.java"), SAME).unwrap();
    let mut java = Command::new("java");
    let output = java.arg("Same.java").current_dir(project.path("")).output();
    assert_exit(&output.unwrap(), 0, "a=C:\\data\\");
}
