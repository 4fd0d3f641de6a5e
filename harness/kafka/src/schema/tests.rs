use kafka_protocol::messages::{ApiKey, FetchResponse, MetadataResponse};
use kafka_protocol::protocol::{Decodable, Encodable};
use proptest::prelude::*;
use serde_json::{Value as Json, json};

use super::*;

/// A message with one element in each array, and with every tagged field.
fn filled(fields: &[Field], version: i16) -> Json {
    let value = |field: &Field| {
        let one = match field.kind {
            Kind::Bool => json!(true),
            Kind::Integer(_) => json!(-7),
            Kind::Struct => filled(&field.fields, version),
            _ => json!("ab".repeat(16)),
        };
        (field.name, if field.is_array { json!([one]) } else { one })
    };
    fields
        .iter()
        .filter(|it| it.versions.contains(&version))
        .map(value)
        .collect()
}

fn response(api: ApiKey) -> &'static Message {
    &Message::of(api as i16).unwrap()[1]
}

#[test]
fn every_version_of_every_message_comes_back() {
    for message in MESSAGES.iter() {
        for version in 0..=message.last_version {
            let body = filled(&message.fields, version);
            let bytes = message.encode_with(version, &body, true);
            assert_eq!(message.check_lengths(version, &bytes), Ok(()));
            assert_eq!(
                message.decode(version, &bytes),
                Ok((body, 0)),
                "{} v{version}",
                message.name
            );
        }
    }
}

#[test]
fn another_codec_agrees() {
    fn agrees<M: kafka_protocol::protocol::Message + Decodable + Encodable>(api: ApiKey) {
        for version in M::VERSIONS.min..=M::VERSIONS.max {
            let (ours, mut theirs) = (
                response(api).encode(version, &filled(&response(api).fields, version)),
                Vec::new(),
            );
            M::decode(&mut &ours[..], version)
                .unwrap()
                .encode(&mut theirs, version)
                .unwrap();
            assert_eq!(ours, theirs, "{api:?} v{version}");
        }
    }
    agrees::<FetchResponse>(ApiKey::Fetch);
    agrees::<MetadataResponse>(ApiKey::Metadata);
}

#[test]
fn an_error_names_the_field_and_quotes_its_bytes() {
    let error = |api, version, bytes: &[u8]| {
        response(api)
            .decode(version, bytes)
            .unwrap_err()
            .to_string()
    };
    assert_eq!(
        error(ApiKey::ApiVersions, 0, b"\0\0\x7f\xff\xff\xff"),
        "api_keys has the length 2147483647, but 0 bytes are left, at byte 2 of the body (0x7fffffff)"
    );
    let null = error(ApiKey::Metadata, 0, b"\0\0\0\x01\0\0\0\x01\xff\xff");
    assert!(null.starts_with("brokers[0].host is null"), "{null}");
    let body = json!({"responses": [{"partition_responses": [{"current_leader": {}}]}]});
    let early = error(
        ApiKey::Produce,
        9,
        &response(ApiKey::Produce).encode(10, &body),
    );
    assert!(
        early.contains("[0].current_leader (tag 0) exists only from version 10 on"),
        "{early}"
    );
}

proptest! {
    #[test]
    fn what_decodes_has_sound_lengths(which: usize, version in 0_i16..19, at: usize, byte: u8) {
        let message = &MESSAGES[which % MESSAGES.len()];
        let mut bytes = message.encode(version, &filled(&message.fields, version));
        bytes.insert(at % (bytes.len() + 1), byte);
        let is_sound = message.check_lengths(version, &bytes).is_ok();
        prop_assert!(message.decode(version, &bytes).is_err() || is_sound);
    }
}
