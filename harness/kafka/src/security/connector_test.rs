#[path = "../../tests/mock_broker/mod.rs"]
mod mock_broker;

use self::mock_broker::*;
use super::*;
use crate::security::{Authority, Issued};

async fn by_sasl(connector: &Connector, respond: fn(&str) -> String) -> String {
    let (here, there) = tokio::io::duplex(1 << 16);
    tokio::spawn(serve(there, respond));
    outcome(connector, here).await
}

fn expired(authority: &Authority) -> Issued {
    authority
        .issue_with("one.test", |params| {
            params.not_after = rcgen::date_time_ymd(2020, 2, 3)
        })
        .unwrap()
}

#[tokio::test]
async fn a_broker_certificate_is_accepted_or_rejected_with_a_reason() {
    let authority = Authority::new().unwrap();
    let [good, other] = ["one.test", "two.test"].map(|name| authority.issue(name).unwrap());
    let [bare, other_bare] = ["one.test", "two.test"].map(|name| {
        authority
            .issue_with(name, |params| params.subject_alt_names.clear())
            .unwrap()
    });
    let address = rcgen::SanType::IpAddress([10, 0, 0, 7].into());
    let by_address = authority
        .issue_with("one.test", |params| {
            params.subject_alt_names = vec![address]
        })
        .unwrap();
    let old = expired(&authority);
    let not_kafka = Authority::new().unwrap().issue("one.test").unwrap();
    let usual = trusting(&authority.certificate());
    let nameless = format!("{usual}ssl.endpoint.identification.algorithm=");
    for (settings, issued, expected) in [
        (&usual, &good, "in"),
        (
            &format!("{usual}ssl.enabled.protocols=TLSv1.2"),
            &good,
            "in",
        ),
        (&usual, &bare, "in"),
        (&usual, &by_address, "in"),
        (&usual, &other, "is for two.test, not for one.test"),
        (&usual, &other_bare, "is for CN=two.test, not for one.test"),
        (&usual, &old, "expired at 2020-02-03"),
        (&usual, &not_kafka, "not signed by a trusted"),
        (&nameless, &other, "in"),
        (&nameless, &not_kafka, "not signed by a trusted"),
        (&trusting(&not_kafka.certificate), &not_kafka, "in"),
        (&trusting(&old.certificate), &old, "expired at 2020-02-03"),
        (
            &format!("{usual}enable.ssl.certificate.verification=false"),
            &not_kafka,
            "in",
        ),
    ] {
        assert_contains(&by_tls(settings, issued, None).await, expected);
    }
}

#[tokio::test]
async fn a_client_shows_its_certificate() {
    let authority = Authority::new().unwrap();
    let [broker, client] = ["one.test", "client"].map(|name| authority.issue(name).unwrap());
    let old = expired(&authority);
    let not_kafka = Authority::new().unwrap().issue("client").unwrap();
    for (certificate, key, expected) in [
        (client.certificate.as_str(), client.key.as_str(), "in"),
        ("", "", "requires a client certificate"),
        (
            &not_kafka.certificate,
            &not_kafka.key,
            "requires a client certificate",
        ),
        (
            &old.certificate,
            &old.key,
            "f:3: ssl.certificate.pem: the client's certificate expired",
        ),
        (&client.certificate, &broker.key, "the key does not match"),
        (&client.certificate, "", "its key is missing"),
    ] {
        let [certificate, key] = [certificate, key].map(|pem| pem.replace('\n', "\\n"));
        let settings = format!(
            "{}ssl.certificate.pem={certificate}\nssl.key.pem={key}",
            trusting(&authority.certificate())
        );
        let outcome = by_tls(&settings, &broker, Some(&authority)).await;
        assert_contains(&outcome, expected);
    }
}

#[tokio::test]
async fn a_jaas_file_is_read_and_its_unknown_options_are_reported() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let text =
        "\u{feff}KafkaClient {\r\n M required username=u password=pencil serviceName=k;\r\n};";
    std::fs::write(&file, text).unwrap();
    let settings = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\njava.security.auth.login.config={}",
        file.path().display()
    );
    let mut properties = Properties::default();
    properties.parse("f", &settings).unwrap();
    let connector = Connector::take(&mut properties).unwrap().unwrap();
    let knows = |request: &str| {
        assert!(request.ends_with("\0u\0pencil"));
        String::new()
    };
    assert_contains(&by_sasl(&connector, knows).await, "in");
    let unused = Vec::from_iter(properties.rest().map(|set| set.shown().to_owned()));
    assert_eq!(unused, ["login option serviceName"]);
}

#[tokio::test]
async fn strimzi_s_options_reach_the_provider_and_the_broker() {
    let authority = Authority::new().unwrap();
    let acceptor = acceptor(&authority.issue("127.0.0.1").unwrap(), None);
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let trusting = |authority: &Authority| {
        let settings = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\nsasl.jaas.config=M required \
             oauth.token.endpoint.uri='https://{address}/' oauth.client.id=a oauth.client.secret=b \
             oauth.audience=kafka oauth.sasl.extension.pool=e oauth.ssl.truststore.type=PEM \
             oauth.ssl.truststore.certificates='{}';",
            authority.certificate().replace('\n', " ")
        );
        connector(&settings).unwrap()
    };
    tokio::spawn(async move {
        let stream = listener.accept().await.unwrap().0;
        assert!(acceptor.accept(stream).await.is_err());
        let stream = listener.accept().await.unwrap().0;
        let (mut stream, mut request) = (acceptor.accept(stream).await.unwrap(), String::new());
        while !request.ends_with("grant_type=client_credentials&audience=kafka") {
            request.push(stream.read_u8().await.unwrap().into());
        }
        let response = "HTTP/1.1 200 -\r\n\r\n{\"access_token\":\"t0k3n\"}";
        stream.write_all(response.as_bytes()).await.unwrap();
        stream.shutdown().await.unwrap();
    });
    let refused = by_sasl(&trusting(&Authority::new().unwrap()), str::to_owned).await;
    assert_contains(&refused, "oauth.ssl.truststore.location");
    let sent = by_sasl(&trusting(&authority), str::to_owned).await;
    assert_contains(&sent, "auth=Bearer ***** pool=e");
}

#[tokio::test]
async fn a_broker_that_does_not_know_the_password_is_rejected() {
    let connector = connector("security.protocol=sasl_plaintext\nsasl.mechanisms=SCRAM-SHA-256\nsasl.username=u\nsasl.password=pencil").unwrap();
    let pretends = |request: &str| match request.split_once("n=u,") {
        Some((_, nonce)) => format!("{nonce}x,s=AAAA,i=4096"),
        None => "v=AAAA".to_owned(),
    };
    assert_contains(&by_sasl(&connector, pretends).await, "does not prove");
    assert_contains(&connector.take_refusals()[0], "broker one.test:1: SCRAM");
}

#[tokio::test]
async fn a_token_is_fetched_once_and_never_quoted() {
    let authority = Authority::new().unwrap();
    let acceptor = acceptor(&authority.issue("127.0.0.1").unwrap(), None);
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let settings = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\nhttps.ca.pem={}\n\
         sasl.oauthbearer.token.endpoint.url=https://{}/token\n\
         sasl.jaas.config=M required clientId=a clientSecret=b scope='c d' extension_pool=e;",
        authority.certificate().replace('\n', " "),
        listener.local_addr().unwrap()
    );
    tokio::spawn(async move {
        for (status, body) in [
            (200, r#"{"access_token":"t0k3n","expires_in":600}"#),
            (401, r#"{"error":"invalid_client"}"#),
        ] {
            let mut stream = acceptor
                .accept(listener.accept().await.unwrap().0)
                .await
                .unwrap();
            let mut request = String::new();
            while !request.ends_with("grant_type=client_credentials&scope=c%20d") {
                request.push(stream.read_u8().await.unwrap().into());
            }
            assert!(request.starts_with("POST /token ") && request.contains("Basic YTpi"));
            let response = format!(
                "HTTP/1.1 {status} -\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            );
            stream.write_all(response.as_bytes()).await.unwrap();
            stream.shutdown().await.unwrap();
        }
    });
    let first = connector(&settings).unwrap();
    assert_contains(
        &by_sasl(&first, str::to_owned).await,
        "n,, auth=Bearer ***** pool=e  )",
    );
    assert_contains(&by_sasl(&first, |_| String::new()).await, "in");
    assert!(first.take_refusals().is_empty());
    assert_contains(
        &by_sasl(&connector(&settings).unwrap(), str::to_owned).await,
        "401 Unauthorized (invalid_client)",
    );
}

#[test]
fn errors_name_the_line_and_omit_the_value() {
    for (text, expected) in [
        ("TLS", "f:1: security.protocol: expected one of `PLAINTEXT`"),
        ("SASL_PLAINTEXT", "it needs sasl.mechanism"),
        (
            "SASL_PLAINTEXT\nsasl.mechanism=GSSAPI",
            "f:2: sasl.mechanism: expected one of",
        ),
        (
            "SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.password=sesame",
            "it needs username",
        ),
        (
            "SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=M required password=\"sesame;",
            "f:3: sasl.jaas.config: a quote",
        ),
        (
            "SSL\nssl.ca.location=absent.pem",
            "f:2: ssl.ca.location: absent.pem: No such file",
        ),
        ("SSL\nssl.key.pem=sesame", "cannot be read as PEM"),
    ] {
        let text = connector(&format!("security.protocol={text}"))
            .unwrap_err()
            .0;
        assert!(
            text.contains(expected) && !text.contains("sesame"),
            "{text}"
        );
    }
}
