//! Parsers and formatters for the values of settings.

use std::fmt::Display;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use broker_base::types::{BrokerId, Durability, Endpoint};

use crate::config::Voter;

pub fn show<T: Display>(value: &T) -> String {
    value.to_string()
}

pub fn show_millis(value: &Duration) -> String {
    value.as_millis().to_string()
}

pub fn show_range((low, high): &(Duration, Duration)) -> String {
    format!("{}-{}", low.as_millis(), high.as_millis())
}

pub fn show_endpoint(endpoint: &Endpoint) -> String {
    if endpoint.host.contains(':') {
        format!("[{}]:{}", endpoint.host, endpoint.port)
    } else {
        format!("{}:{}", endpoint.host, endpoint.port)
    }
}

pub fn show_durability(durability: &Durability) -> String {
    match durability {
        Durability::Fsync => "fsync".to_owned(),
        Durability::Replicated => "replicated".to_owned(),
    }
}

#[expect(
    clippy::ptr_arg,
    reason = "a row of the table hands on the field as it is"
)]
pub fn show_voters(voters: &Vec<Voter>) -> String {
    let one = |voter: &Voter| format!("{}@{}", voter.id, show_endpoint(&voter.controller));
    voters.iter().map(one).collect::<Vec<_>>().join(",")
}

pub fn integer<T>(value: &str, low: T, high: T) -> Result<T, String>
where
    T: FromStr + PartialOrd + Display,
{
    match value.replace('_', "").parse::<T>() {
        Ok(number) if low <= number && number <= high => Ok(number),
        _ => Err(format!(
            "{value:?} is not a whole number from {low} to {high}"
        )),
    }
}

pub fn millis(value: &str, low: u64) -> Result<Duration, String> {
    let day = 24 * 60 * 60 * 1000;
    match value.replace('_', "").parse::<u64>() {
        Ok(ms) if (low..=day).contains(&ms) => Ok(Duration::from_millis(ms)),
        _ => Err(format!(
            "{value:?} is not a number of milliseconds from {low} to {day}"
        )),
    }
}

pub fn range(value: &str) -> Result<(Duration, Duration), String> {
    let expected = || format!("{value:?} is not a range of milliseconds such as 1000-2000");
    let (low, high) = value.split_once('-').ok_or_else(expected)?;
    let low = millis(low, 10).map_err(|_| expected())?;
    let high = millis(high, 10).map_err(|_| expected())?;
    if low < high {
        Ok((low, high))
    } else {
        Err(expected())
    }
}

pub fn boolean(value: &str) -> Result<bool, String> {
    value
        .parse()
        .map_err(|_| format!("{value:?} is neither true nor false"))
}

pub fn rack(value: &str) -> Result<Option<String>, String> {
    match value.len() {
        0 => Ok(None),
        1..=255 => Ok(Some(value.to_owned())),
        length => Err(format!("{length} bytes: a rack's name has at most 255")),
    }
}

pub fn file(value: &str) -> Result<Option<PathBuf>, String> {
    if value.contains("-----BEGIN") {
        return Err("give the path of a file, not what it holds".to_owned());
    }
    Ok((!value.is_empty()).then(|| value.into()))
}

pub fn show_file(path: &Option<PathBuf>) -> String {
    path.as_ref()
        .map(|path| path.display().to_string())
        .unwrap_or_default()
}

pub fn directory(value: &str) -> Result<PathBuf, String> {
    if value.is_empty() {
        return Err("an empty path is no directory".to_owned());
    }
    Ok(PathBuf::from(value))
}

pub fn address(value: &str) -> Result<SocketAddr, String> {
    value
        .parse()
        .map_err(|_| format!("{value:?} is not an IP address and a port, such as 127.0.0.1:9092"))
}

pub fn durability(value: &str) -> Result<Durability, String> {
    match value {
        "fsync" => Ok(Durability::Fsync),
        "replicated" => Ok(Durability::Replicated),
        _ => Err(format!("{value:?} is neither fsync nor replicated")),
    }
}

pub fn endpoint(value: &str) -> Result<Endpoint, String> {
    let expected = || format!("{value:?} is not a host and a port, such as broker-1:9092");
    let (host, port) = value.rsplit_once(':').ok_or_else(expected)?;
    let port = port.parse().map_err(|_| expected())?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    // Characters valid in a hosts file, an address or a URL. The length fits a protocol string.
    let sane = |c: char| c.is_ascii_alphanumeric() || "-_.:".contains(c);
    if host.is_empty() || host.len() > 255 || !host.chars().all(sane) {
        return Err(expected());
    }
    Ok(Endpoint {
        host: host.to_owned(),
        port,
    })
}

pub fn voters(value: &str) -> Result<Vec<Voter>, String> {
    value.split(',').map(voter).collect()
}

fn voter(value: &str) -> Result<Voter, String> {
    let expected = || format!("{value:?} is not a voter, such as 1@broker-1:9094");
    let (id, controller) = value.trim().split_once('@').ok_or_else(expected)?;
    let id = integer::<i32>(id, 0, i32::MAX).map_err(|_| expected())?;
    let controller = endpoint(controller).map_err(|_| expected())?;
    Ok(Voter {
        id: BrokerId(id),
        controller,
    })
}

/// Parses a finite number from `low` to `high`.
pub fn double(value: &str, low: f64, high: f64) -> Result<f64, String> {
    match value.parse() {
        Ok(number) if (low..=high).contains(&number) => Ok(number),
        _ if high < f64::MAX => Err(format!("{value:?} is not a number from {low} to {high}")),
        _ => Err(format!("{value:?} is not a number from {low} on")),
    }
}

/// Formats a number with Java's exponent letter.
#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "a row of the table hands on a reference to the field"
)]
pub fn show_double(value: &f64) -> String {
    format!("{value:?}").replace('e', "E")
}
