//! TLS and SASL, with kcat (librdkafka on OpenSSL) as the client.

use std::fs;
use std::path::Path;
use std::process::Command;

use rcgen::{CertificateParams, DnType, KeyPair};

use test_needs::needs;

use super::requests::create_topic;
use super::running::{Running, command};
use crate::support::hex::hex;
use crate::support::raw::Raw;

/// Writes a self-signed `NAME.pem` and `NAME.key`.
fn certify(dir: &Path, name: &str) {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(["127.0.0.1".into(), "localhost".into()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    let pem = params.self_signed(&key).unwrap().pem();
    fs::write(dir.join(format!("{name}.pem")), pem).unwrap();
    fs::write(dir.join(format!("{name}.key")), key.serialize_pem()).unwrap();
}

/// `@` stands for `dir`.
fn start(dir: &Path, flags: &str) -> Running {
    let flags: Vec<_> = flags
        .split_whitespace()
        .map(|flag| flag.replace('@', dir.to_str().unwrap()))
        .collect();
    Running::start(
        &dir.join("data"),
        &flags.iter().map(String::as_str).collect::<Vec<_>>(),
    )
}

/// Returns kcat's output, or its error message.
fn kcat(broker: &Running, dir: &Path, arguments: &str) -> Result<String, String> {
    let output = Command::new("timeout")
        .args(["60", "kcat", "-m", "30", "-b", &broker.client.to_string()])
        .args(arguments.split_whitespace())
        // Cargo points it at the harness's librdkafka, which has no TLS.
        .env_remove("LD_LIBRARY_PATH")
        .current_dir(dir)
        .output()
        .unwrap();
    match output.status.success() {
        true => Ok(String::from_utf8(output.stdout).unwrap()),
        false => Err(String::from_utf8(output.stderr).unwrap()),
    }
}

const TLS: &str = "--tls-certificate-file @/broker.pem --tls-key-file @/broker.key";
/// A producer gives up as soon as its only broker rejects it.
const REFUSED: &str = "-P -t t broker.pem";

#[needs(kcat)]
#[test]
fn every_mechanism_carries_records_over_tls_and_refuses_a_wrong_password() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    certify(dir, "broker");
    fs::write(dir.join("users"), "\u{feff}app,1=right-password\r\n").unwrap();
    let large = "x".repeat(900_000);
    fs::write(dir.join("large"), &large).unwrap();
    let all = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512";
    let flags = "--defaults kafka --sasl-users-file @/users --log trace,openraft=off";
    let mut broker = start(dir, &format!("{TLS} {flags} --sasl-mechanisms {all}"));
    for (sent, mechanism) in (1..).zip(all.split(',')) {
        let with = |password, action| {
            let arguments = format!(
                "-X security.protocol=sasl_ssl -X ssl.ca.location=broker.pem {action} \
                 -X sasl.mechanism={mechanism} -X sasl.username=app,1 -X sasl.password={password}"
            );
            kcat(&broker, dir, &arguments)
        };
        with("right-password", "-P -t t large").unwrap();
        let refusal = with("wrong-password", REFUSED).unwrap_err();
        assert!(
            refusal.contains("invalid user name or password"),
            "{refusal}"
        );
        let read = with("right-password", "-C -t t -e -f %s").unwrap();
        assert!(read == large.repeat(sent), "{} bytes", read.len());
    }
    assert!(!broker.log().concat().contains("-password"));
}

#[needs(kcat)]
#[test]
fn a_certificate_is_renewed_without_a_restart_and_clients_need_theirs() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    for name in ["broker", "renewed", "client"] {
        certify(dir, name);
    }
    let mut broker = start(dir, &format!("{TLS} --tls-client-ca-file @/client.pem"));
    let trusting = |name| format!("-X security.protocol=ssl -X ssl.ca.location={name}.pem");
    let showing =
        |name| format!("-X ssl.certificate.location={name}.pem -X ssl.key.location={name}.key");
    let list = |authority| format!("-L {} {}", trusting(authority), showing("client"));
    for stranger in [String::new(), showing("renewed")] {
        kcat(
            &broker,
            dir,
            &format!("{} {stranger} {REFUSED}", trusting("broker")),
        )
        .unwrap_err();
        broker.wait_for_line("the TLS handshake failed");
    }
    fs::copy(dir.join("renewed.key"), dir.join("broker.key")).unwrap();
    broker.wait_for_line("the old TLS files stay in use");
    kcat(&broker, dir, &list("broker")).unwrap();
    fs::copy(dir.join("renewed.pem"), dir.join("broker.pem")).unwrap();
    broker.wait_for_line("TLS files renewed");
    kcat(&broker, dir, &list("renewed")).unwrap();
}

/// Authenticates with SaslHandshake v0, after which messages are raw frames.
fn log_in(broker: &Running, name: &str, password: &str) -> Option<Raw> {
    let mut connection = broker.connect();
    connection.round_trip(&hex(&["0011 0000 00000001 ffff 0005", "'PLAIN'"]));
    connection.send(format!("\0{name}\0{password}").as_bytes());
    connection.try_receive().ok().map(|_| connection)
}

#[test]
fn users_are_kept_by_the_cluster_and_nothing_is_served_before_a_login() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("users"), "old=first").unwrap();
    let flags = "--sasl-mechanisms plain --sasl-users-file @/users";
    let mut broker = start(dir.path(), flags);
    for handshake in [false, true] {
        let mut stranger = broker.connect();
        stranger.round_trip(&hex(&["0012 0000 00000001 ffff"]));
        if handshake {
            stranger.round_trip(&hex(&["0011 0001 00000001 ffff 0005", "'PLAIN'"]));
        }
        stranger.send(&create_topic("t"));
        assert!(stranger.is_closed());
    }
    let mut admin = log_in(&broker, "old", "first").unwrap();
    // Deletes both credentials of "old"; "new" gets PBKDF2-SHA-256("password", "salt", 4096).
    let altered = admin.round_trip(&hex(&[
        "0033 0000 00000001 ffff 00",
        "03 04 6f6c64 01 00 04 6f6c64 02 00",
        "02 04 6e6577 01 00001000 05 73616c74 21",
        "c5e478d59288c841aa530db6845c4c8d962893a001ce4e11a4963873aa98134a 00 00",
    ]));
    assert!(altered.ends_with(&hex(&["03 04 6e6577 0000 00 00 04 6f6c64 0000 00 00 00"])));
    broker.kill();
    let mut broker = start(dir.path(), flags);
    broker.wait_for_line("this line has no effect");
    assert!(log_in(&broker, "old", "first").is_none());
    let mut admin = log_in(&broker, "new", "password").unwrap();
    let described = admin.round_trip(&hex(&["0032 0000 00000001 ffff 00 00 00"]));
    assert!(described.ends_with(&hex(&["02 04 6e6577 0000 00 02 01 00001000 00 00 00"])));
}

#[test]
fn a_file_that_cannot_be_used_is_named_and_not_quoted() {
    let dir = tempfile::tempdir().unwrap();
    certify(dir.path(), "a");
    certify(dir.path(), "b");
    fs::write(dir.path().join("users"), "app:secret").unwrap();
    for (flags, expected) in [
        (
            "--sasl-users-file users",
            "users, line 1: write name=password",
        ),
        (
            "--tls-certificate-file a.pem --tls-key-file b.key",
            "the key that it was made for",
        ),
        (
            "--tls-certificate-file a.pem --tls-key-file users",
            "users: no private key",
        ),
        (
            "--tls-certificate-file c.pem --tls-key-file a.key",
            "c.pem: there is no such file",
        ),
    ] {
        let output = command(&flags.split(' ').collect::<Vec<_>>())
            .current_dir(&dir)
            .output()
            .unwrap();
        let text = String::from_utf8(output.stderr).unwrap();
        assert!(
            text.contains(expected) && !text.contains("secret"),
            "{text}"
        );
        assert_eq!(output.status.code(), Some(broker::cli::EXIT_CONFIG));
    }
}
