//! The format of `requests.jsonl`: the requests that clients sent during a run, without payloads.
//!
//! The file lies beside the history. It illustrates incidents, and no verdict rests on it.

mod words;

use std::io::{self, BufRead, Read as _, Write};

use serde::{Deserialize, Serialize};

/// The file's name in a run's folder.
pub const FILE: &str = "requests.jsonl";
/// No line that the harness writes comes near this length.
const LINE_BYTES_MAX: u64 = 64 << 10;

/// The first line of the file, which counts the requests that have no line of their own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
#[non_exhaustive]
pub struct Omitted {
    /// Requests that say nothing new, such as Metadata, or a Fetch that returned no record.
    pub routine: u64,
    /// Lines from the middle of a run that had more than the harness keeps.
    pub dropped: u64,
    /// Requests and responses that could not be decoded.
    pub undecodable: u64,
}

/// One request and its response. A request for several partitions has a line for each.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
#[non_exhaustive]
pub struct Request {
    /// When it was sent, in ns on the history's clock.
    pub time: i64,
    /// When its response came, if one did.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub responded: Option<i64>,
    /// The sender's name, or its `client.id`.
    pub client: String,
    /// The receiver.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub broker: Option<i64>,
    /// Kafka's name of the API.
    pub api: String,
    /// The API's version.
    pub version: i16,
    /// The partition, as the history names it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The consumer group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// The producer's transactional id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transactional_id: Option<String>,
    /// What a fault did to it in a proxy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub interference: Option<Interference>,
    /// The fields of the request.
    pub request: Fields,
    /// The fields of the response.
    pub response: Fields,
}

/// What a request fault has done to one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Interference {
    /// The proxy sent it to the broker after the client had given up on it.
    DelayedRequest,
    /// It is a copy that the proxy made.
    Duplicate,
    /// The broker responded, but the client never learnt that.
    DroppedResponse,
    /// The client got the response late.
    DelayedResponse,
    /// The error in the response may be the proxy's.
    InjectedError,
    /// Something that this release does not know.
    #[serde(other)]
    Unknown,
}

/// The fields that matter in an incident. Each is absent unless the message has a value for it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
#[non_exhaustive]
pub struct Fields {
    /// Kafka's name of the error code.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The producer's id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub producer_id: Option<i64>,
    /// The producer's epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub producer_epoch: Option<i32>,
    /// The sequence number of a batch's first record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sequence: Option<i32>,
    /// The number of records in a Produce request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub records: Option<i32>,
    /// The offset that is fetched, committed, found or deleted up to, or that of the first record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offset: Option<i64>,
    /// The last offset in a Fetch response.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_offset: Option<i64>,
    /// The timestamp of a search by time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timestamp: Option<i64>,
    /// The partition's leader epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader_epoch: Option<i32>,
    /// The group's generation, or the member's epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub generation: Option<i32>,
    /// The partition's log start offset, unless it is 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log_start: Option<i64>,
    /// The partition's last stable offset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lso: Option<i64>,
    /// The partition's high watermark.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub high_watermark: Option<i64>,
    /// Whether EndTxn commits, and does not abort.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub commit: Option<bool>,
    /// The broker that FindCoordinator names.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub coordinator: Option<i32>,
    /// The producer id and the first offset of each aborted transaction that a response lists.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub aborted: Vec<(i64, i64)>,
}

/// The contents of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Requests {
    /// Its first line.
    pub omitted: Omitted,
    /// Its other lines, in the order in which the requests were sent.
    pub lines: Vec<Request>,
}

impl Requests {
    /// Writes the file.
    ///
    /// # Errors
    /// If writing fails.
    pub fn write_to(&self, out: impl Write) -> io::Result<()> {
        let mut out = io::BufWriter::new(out);
        serde_json::to_writer(&mut out, &self.omitted)?;
        for line in &self.lines {
            out.write_all(b"\n")?;
            serde_json::to_writer(&mut out, line)?;
        }
        out.write_all(b"\n")?;
        out.flush()
    }

    /// Reads the requests that are `wanted`. A damaged line is counted as undecodable, and an error
    /// ends the file, because part of the evidence is better than none.
    pub fn read_from(file: impl BufRead, mut wanted: impl FnMut(&Request) -> bool) -> Self {
        let mut file = std::io::BufReader::new(user_file::decoded(file));
        let mut all = Self::default();
        let mut line = Vec::new();
        let mut is_first = true;
        loop {
            line.clear();
            let read = (&mut file)
                .take(LINE_BYTES_MAX)
                .read_until(b'\n', &mut line);
            if !matches!(read, Ok(1..)) {
                return all;
            }
            let text = &line;
            if text.trim_ascii().is_empty() {
                continue;
            }
            match serde_json::from_slice::<Request>(text) {
                Ok(request) if !request.api.is_empty() => {
                    all.lines.extend(wanted(&request).then_some(request));
                }
                Ok(_) if is_first => all.omitted = serde_json::from_slice(text).unwrap_or_default(),
                _ => all.omitted.undecodable = all.omitted.undecodable.saturating_add(1),
            }
            is_first = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn produce(time: i64) -> Request {
        Request {
            time,
            api: "Produce".to_owned(),
            interference: Some(Interference::Duplicate),
            ..Request::default()
        }
    }

    #[test]
    fn a_file_is_read_back_and_a_damaged_line_is_counted() {
        let mut written = Requests::default();
        written.omitted.routine = 3;
        written.lines = vec![produce(1), produce(2)];
        let mut file = Vec::new();
        written.write_to(&mut file).unwrap();
        assert_eq!(Requests::read_from(&file[..], |_| true), written);

        let text = String::from_utf8(file).unwrap().replace('\n', "\r\n");
        let saved_on_windows = format!("\u{feff}{text}\r\n{{\"time\":3,\"ap");
        let read = Requests::read_from(saved_on_windows.as_bytes(), |line| line.time > 1);
        assert_eq!(read.lines, [produce(2)]);
        assert_eq!((read.omitted.routine, read.omitted.undecodable), (3, 1));
    }
}
