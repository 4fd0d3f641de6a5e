//! What a broker with mutual TLS refuses on its replication, controller and admin ports.

use std::fs;
use std::path::Path;

use super::running::{Running, command, field};
use crate::support::authority::Authority;
use crate::support::hex::hex;
use crate::support::raw::Raw;

fn flags(dir: &Path, own: &str, trusted: &str) -> Vec<String> {
    let dir = dir.display();
    vec![
        format!("--inter-broker-tls-certificate-file={dir}/{own}.pem"),
        format!("--inter-broker-tls-key-file={dir}/{own}.key"),
        format!("--inter-broker-tls-ca-file={dir}/{trusted}.pem"),
    ]
}

/// Returns the exit code and stderr.
fn run(arguments: &[&str], more: &[String]) -> (i32, String) {
    let output = command(arguments).args(more).output().unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    (output.status.code().unwrap(), text)
}

#[test]
fn only_a_brokers_certificate_opens_the_inner_ports() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let authority = Authority::new(dir, "ca");
    authority.issue("broker", &["broker.internal", "app"]);
    authority.issue("app", &["app"]);
    Authority::new(dir, "other").issue("stranger", &["broker.internal"]);
    let both = ["ca.pem", "other.pem"].map(|name| fs::read(dir.join(name)).unwrap());
    fs::write(dir.join("both.pem"), both.concat()).unwrap();
    let own = flags(dir, "broker", "ca");
    let arguments: Vec<_> = own.iter().map(String::as_str).collect();
    let mut broker = Running::start(&dir.join("data"), &arguments);
    broker.topic("t");

    let listening = broker
        .log()
        .iter()
        .find(|line| line.contains("replication="));
    let replication = field(listening.unwrap(), "replication=");
    let mut plaintext = Raw::connect(replication);
    // The broker may close the connection after the first byte, so there is only one write.
    let api_versions = hex(&["0000000a 0012 0000 00000001 ffff"]);
    std::io::Write::write_all(&mut plaintext.stream, &api_versions).unwrap();
    assert!(plaintext.is_closed());
    broker.wait_for_line("the peer does not use TLS");

    let _silent = Raw::connect(broker.admin);
    assert!(broker.get("/healthz").0.contains("200"));
    assert!(broker.get("/metrics").0.contains("200"));
    let elect = |port: std::net::SocketAddr, tls: &[String]| {
        let admin = port.to_string();
        run(&["elect-unclean", "--admin", &admin, "t", "0", "1"], tls)
    };
    let reached_controller = "broker 1 leads it";
    assert!(elect(broker.admin, &own).1.contains(reached_controller));
    let (code, text) = elect(broker.admin, &[]);
    assert!(code == 74 && text.contains("403 Forbidden"), "{text}");
    let mut app = flags(dir, "app", "ca");
    app.push("--inter-broker-tls-name=app".to_owned());
    for (tls, logged) in [
        (app, "the peer is no broker"),
        (flags(dir, "stranger", "both"), "UnknownIssuer"),
    ] {
        let (code, text) = elect(broker.admin, &tls);
        assert!(code == 74 && !text.contains(reached_controller), "{text}");
        elect(replication, &tls);
        broker.wait_for_line(logged);
    }
    let (code, text) = elect(broker.admin, &flags(dir, "stranger", "other"));
    assert!(code == 74 && text.contains("handshake failed"), "{text}");

    for (own, trusted) in [("app", "ca"), ("stranger", "ca")] {
        let (code, text) = run(&[], &flags(dir, own, trusted));
        assert!(code == 78 && text.contains("DNS:broker.internal"), "{text}");
    }
}
