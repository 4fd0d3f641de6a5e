//! The setup of a run: everything but its seed that could make it find what another run cannot.
//! Only runs of one setup share a confidence bound.

use std::path::PathBuf;

use crate::results::stored::is_drawn;
use harness_base::secrets;
use nemesis_core::Schedule;
use serde_json::{Value as Json, json};

use crate::config::Config;
use crate::{build, flags};

/// The setup, as `run.json` stores it under `sort`. `settings` is the history's `config` event, and
/// `broker` the build of the brokers.
pub(crate) fn setup(
    config: &Config,
    schedule: &Schedule,
    settings: &Json,
    broker: Option<&str>,
) -> Json {
    // A schedule that equals the one drawn from the seed is no different setup.
    let drawn = Schedule::generate(schedule.seed, &schedule.spec);
    let is_written = !drawn.is_ok_and(|drawn| drawn.faults == schedule.faults);
    // The chains of an ambush follow from the seed too.
    let is_written = is_written && config.get(&flags::AMBUSH).is_none();
    let faults = || {
        let mut bytes = serde_json::to_vec(&schedule.faults).unwrap_or_default();
        bytes.extend(config.chains.iter().flat_map(serde_json::to_vec).flatten());
        checksum(&bytes)
    };
    json!({
        "settings": compared(config, schedule, settings),
        "faults": is_written.then(faults),
        "builds": {"harness": build::of_harness(), "broker": broker},
    })
}

/// The history's settings, and those that the history does not record.
pub(crate) fn compared(config: &Config, schedule: &Schedule, settings: &Json) -> Json {
    let mut all = settings.as_object().cloned().unwrap_or_default();
    all.retain(|name, _| !is_drawn(name));
    let access = &config.access;
    let content = |path: &PathBuf| std::fs::read(path).ok().map(|bytes| checksum(&bytes));
    let unrecorded = json!({
        "overlap": schedule.spec.overlap,
        "cut-clients": schedule.spec.clients,
        "image": config.get(&flags::IMAGE),
        "delivery-timeout-seconds": config.get(&flags::DELIVERY_TIMEOUT).as_secs_f64(),
        "fail-fast": config.get(&flags::FAIL_FAST),
        "repeat": config.get(&flags::REPEAT),
        "bootstrap": config.get(&flags::BOOTSTRAP),
        "driver": config.get(&flags::DRIVER).as_ref().or(config.get(&flags::COMPOSE).as_ref()).and_then(content),
        "driver-faults": config.driver_faults,
        "client-settings": access.tuning,
        "client-security": access.connector.as_ref().map(ToString::to_string),
    });
    all.extend(unrecorded.as_object().cloned().unwrap_or_default());
    if let Some(selection) = &config.selected_pods() {
        all.insert("kubernetes".to_owned(), json!(selection.to_string()));
    }
    if let Some(file) = &config.get(&flags::TARGET).file() {
        all.insert("target-file".to_owned(), json!(content(file)));
    }
    if let Some(digest) = digest_of_confidential_settings(config) {
        all.insert("masked-broker-config".to_owned(), json!(digest));
    }
    Json::Object(all)
}

/// Tells most runs apart whose masked values differ. One byte cannot confirm a guessed password.
fn digest_of_confidential_settings(config: &Config) -> Option<u8> {
    let mut settings = config.get(&flags::BROKER_CONFIG);
    settings.retain(|(key, value)| secrets::is_confidential(key, value));
    let checksum = crc32c::crc32c(json!(settings).to_string().as_bytes());
    (!settings.is_empty()).then_some(checksum.to_le_bytes()[0])
}

fn checksum(bytes: &[u8]) -> String {
    format!("{:08x}", crc32c::crc32c(bytes))
}
