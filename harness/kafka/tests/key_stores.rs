//! Keys and certificates as OpenSSL and Java's keytool write them.

mod mock_broker;

use std::path::Path;
use std::process::Command;

use harness_kafka::security::{self, Authority, Issued};
use mock_broker::{assert_contains, by_tls, connector, trusting};
use test_needs::needs;

fn settings(trust_store: &Path, key_store: &Path, password: &str) -> String {
    let mut settings = "security.protocol=ssl\n".to_owned();
    for (name, path) in [("truststore", trust_store), ("keystore", key_store)] {
        settings += &format!("ssl.{name}.location={}\n", path.display());
        settings += &format!("ssl.{name}.password={password}\n");
    }
    settings
}

#[needs(openssl, keytool)]
#[tokio::test]
async fn stores_are_read_as_openssl_and_keytool_write_them() {
    let (dir, authority) = (tempfile::tempdir().unwrap(), Authority::new().unwrap());
    let [broker, client] = ["one.test", "client"].map(|name| authority.issue(name).unwrap());
    for (name, pem) in [
        ("ca", authority.certificate()),
        ("crt", client.certificate),
        ("key", client.key),
    ] {
        std::fs::write(dir.path().join(name), pem).unwrap();
    }
    for (store, command) in [
        (
            "pem",
            "openssl pkcs8 -topk8 -in key -passout pass:sesame -out pem && cat crt ca >>pem",
        ),
        (
            "3des",
            "openssl pkcs8 -topk8 -v1 PBE-SHA1-3DES -in key -passout pass:sesame -out 3des && cat crt ca >>3des",
        ),
        (
            "p12",
            "openssl pkcs12 -export -in crt -inkey key -certfile ca -passout pass:sesame -out p12",
        ),
        (
            "jks",
            "keytool -importkeystore -srckeystore p12 -srcstorepass sesame -destkeystore jks -deststoretype JKS -deststorepass sesame",
        ),
    ] {
        shell(dir.path(), command);
        let path = dir.path().join(store);
        for (password, expected) in [("sesame", "in"), ("barley", "password")] {
            let settings = settings(&path, &path, password);
            let outcome = by_tls(&settings, &broker, Some(&authority)).await;
            assert_contains(&outcome, expected);
        }
        let bytes = std::fs::read(path).unwrap();
        let truncated = dir.path().join("truncated");
        let settings = settings(&dir.path().join("ca"), &truncated, "sesame");
        for length in 0..200 {
            std::fs::write(&truncated, &bytes[..length]).unwrap();
            let refusal = connector(&settings).expect_err("a part of a store is refused");
            assert_contains(&refusal.0, "ssl.keystore.location");
        }
    }
    let others = "keytool -importkeystore -srckeystore p12 -srcstorepass sesame -destkeystore jceks -deststoretype JCEKS -deststorepass sesame \
        && openssl pkcs8 -topk8 -v2 des3 -in key -passout pass:sesame -out other";
    shell(dir.path(), others);
    let trust_store = dir.path().join("jceks");
    for (key_store, expected) in [
        ("jks", "in"),
        ("jceks", "-deststoretype PKCS12"),
        ("other", "-v1 PBE-SHA1-3DES"),
    ] {
        let settings = settings(&trust_store, &dir.path().join(key_store), "sesame");
        let outcome = by_tls(&settings, &broker, Some(&authority)).await;
        assert_contains(&outcome, expected);
    }
}

/// Runs a command that must succeed.
fn shell(dir: &Path, command: &str) {
    let mut shell = Command::new("sh");
    let made = shell
        .args(["-c", command])
        .current_dir(dir)
        .output()
        .unwrap();
    assert!(made.status.success(), "{made:?}");
}

#[needs(openssl)]
#[tokio::test]
async fn a_sha1_signature_is_named_and_the_advice_works() {
    let dir = tempfile::tempdir().unwrap();
    let new = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256";
    let command = format!(
        "{new} -subj /CN=ca -keyout ca.key -out ca && {new} -subj /CN=one.test -keyout key -out crt \
         -CA ca -CAkey ca.key -sha1 -addext basicConstraints=CA:FALSE"
    );
    shell(dir.path(), &command);
    let read = |name| std::fs::read_to_string(dir.path().join(name)).unwrap();
    let (certificate, key) = (read("crt"), read("key"));
    let issued = Issued { certificate, key };
    for (trusted, expected) in [("ca", "is signed with SHA-1"), ("crt", "in")] {
        let outcome = by_tls(&trusting(&read(trusted)), &issued, None).await;
        assert_contains(&outcome, expected);
    }
}
