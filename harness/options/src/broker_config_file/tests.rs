//! Reading `--broker-config-file`.

use crate::{RunOptions, flags};

fn settings(file: &[u8], more: &str) -> Result<String, String> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("server.properties");
    std::fs::write(&path, file).unwrap();
    let words = format!(
        "--target=kafka --runtime=docker --broker-config-file={} {more}",
        path.display()
    );
    let mut run = RunOptions::parsed(words.split_whitespace().map(str::to_owned))?;
    // A hunt reads them for each plan.
    run.read_secrets().and_then(|()| run.read_secrets())?;
    let all = run.get(&flags::BROKER_CONFIG).into_iter();
    Ok(Vec::from_iter(all.map(|(name, value)| format!("{name}={value}"))).join(" "))
}

#[test]
fn the_flag_overrides_the_file_and_the_target_keeps_its_addresses() {
    let file = "\u{feff}# ours\r\nnode.id=7\r\nlog.dirs=/srv\r\nnum.io.threads : 4 \r\n\
                listeners=A://a:1,\\\r\n  B://b:2\r\nzookeeper.connection.timeout.ms=9\r\n";
    let taken = "num.io.threads=4 zookeeper.connection.timeout.ms=9";
    assert_eq!(settings(file.as_bytes(), "").unwrap(), taken);
    let overridden = settings(file.as_bytes(), "--broker-config=num.io.threads=2");
    assert_eq!(
        overridden.unwrap(),
        "zookeeper.connection.timeout.ms=9 num.io.threads=2"
    );
}

#[test]
fn a_name_of_librdkafka_does_not_change_the_syntax() {
    let read = settings(b"sasl.password=x\na.dir=C:\\\\data", "");
    assert_eq!(read.unwrap(), "a.dir=C:\\data");
}

#[test]
fn a_mistake_has_its_line_and_is_not_quoted() {
    for line in ["=sesame", "a\\=b=sesame", "a=sesame\\u0000", "a=sesame\\uZ"] {
        let error = settings(format!("a=1\n{line}").as_bytes(), "").unwrap_err();
        assert!(error.contains("server.properties:2: "), "{error}");
        assert!(!error.contains("sesame"), "{error}");
    }
}

#[test]
fn an_outside_bucket_is_refused_unless_it_is_overridden_or_allowed() {
    let file = b"a=1\ns3.bucket=orders";
    let error = settings(file, "").unwrap_err();
    assert!(error.contains(":2: s3.bucket names a bucket"), "{error}");
    assert!(error.contains("--allow-outside-access"), "{error}");
    assert!(settings(file, "--broker-config=s3.bucket=test").is_ok());
    assert!(settings(file, "--allow-outside-access").is_ok());
}
