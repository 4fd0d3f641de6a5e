//! The settings of our clients are ones that librdkafka knows.

use std::time::Duration;

use harness_workload::clients::{Acks, ClientSettings};
use rdkafka::producer::{BaseProducer, DefaultProducerContext};

use super::testing::{self, Silent};

#[test]
fn librdkafka_takes_every_setting() {
    let silent = Silent::start();
    for (acks, idempotence) in [(Acks::All, true), (Acks::One, false), (Acks::Zero, false)] {
        let settings = ClientSettings {
            acks,
            idempotence,
            ..testing::settings(&silent.bootstrap(), Duration::from_secs(30))
        };
        let created = settings
            .producer()
            .create_with_context::<_, BaseProducer<_>>(DefaultProducerContext);
        assert!(created.is_ok(), "{acks}: {:?}", created.err());
        let reader: Result<rdkafka::consumer::BaseConsumer, _> = settings.reader().create();
        assert!(reader.is_ok(), "{:?}", reader.err());
        let member: Result<rdkafka::consumer::BaseConsumer, _> = settings.member("g").create();
        assert!(member.is_ok(), "{:?}", member.err());
    }
}
