//! Tests of the broker's image with third-party clients (kcat and Python's confluent-kafka), on one
//! broker and on three.

mod clients;
pub mod containers;

use clients::Client;
use containers::{Brokers, broker_image};
use test_needs::needs;

/// The batch size of the scenario that motivates this project.
const MESSAGES: usize = 5_000;

#[needs(docker)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_image_explains_itself_and_refuses_what_it_does_not_know() {
    let image = broker_image().await;
    let (status, told) = containers::run_to_end(&image, &["--help"]);
    assert_eq!(status, 0, "{told}");
    for word in ["--data-dir", "--min-insync-replicas", "--client-advertised"] {
        assert!(told.contains(word), "no {word} in {told}");
    }
    let (status, told) = containers::run_to_end(&image, &["--data-dri=/data"]);
    assert_eq!(status, 64, "{told}");
    assert!(told.contains("--data-dir"), "no advice in {told}");
}

#[needs(docker, kcat)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_acknowledged_outlives_its_container() {
    let image = broker_image().await;
    let brokers = Brokers::up(&image, 1).await;
    let health = brokers.get(1, "/healthz").await;
    assert!(health.starts_with("HTTP/1.1 200"), "{health}");
    let kcat = Client::Kcat;
    let topic = "kept";
    brokers.create_topic(topic, 1).await;
    let sent = clients::lines(MESSAGES);
    kcat.produce(&brokers.bootstrap(), topic, &sent).await;
    // SIGTERM, as from `docker stop`: a graceful shutdown that keeps the volume.
    let brokers = brokers.stopped_and_started().await;
    let read = kcat.consume(&brokers.bootstrap(), topic, MESSAGES).await;
    assert_eq!(clients::sorted(&read), clients::sorted(&sent));
    let metrics = brokers.get(1, "/metrics").await;
    for name in ["log_end_offset", "high_watermark", "fsync"] {
        assert!(metrics.contains(name), "no {name} among the metrics");
    }
}

#[needs(docker, kcat, confluent_kafka)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kcat_and_python_read_what_the_other_one_wrote_from_three_brokers() {
    let image = broker_image().await;
    let (kcat, python) = (Client::Kcat, Client::python());
    let brokers = Brokers::up(&image, 3).await;
    let bootstrap = brokers.bootstrap();
    let listing = kcat.list(&bootstrap).await;
    assert!(listing.contains("3 brokers"), "{listing}");
    for (writer, reader, topic) in [(&kcat, &python, "k2p"), (&python, &kcat, "p2k")] {
        brokers.create_topic(topic, 3).await;
        let sent = clients::lines(MESSAGES);
        writer.produce(&bootstrap, topic, &sent).await;
        let read = reader.consume(&bootstrap, topic, MESSAGES).await;
        assert_eq!(clients::sorted(&read), clients::sorted(&sent), "{topic}");
    }
}
