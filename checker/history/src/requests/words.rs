//! A request and its response in words.

use checker_base::text::clip;

use super::{Fields, Interference, Request};

/// The most aborted transactions that are named.
const ABORTED_MAX: usize = 4;

impl Request {
    /// `producer-1 to broker 2: Produce v9 (partition 0, 5 records) → offset 120`
    pub fn sentence(&self) -> String {
        let (sender, receiver) = (self.sender(), self.receiver());
        format!(
            "{sender} to {receiver}: {} → {}",
            self.question(),
            self.answer()
        )
    }

    /// The client's name.
    pub fn sender(&self) -> String {
        match self.client.as_str() {
            "" => "a client".to_owned(),
            name => clip(name, 40),
        }
    }

    /// `broker 2`
    pub fn receiver(&self) -> String {
        self.broker
            .map_or("a broker".to_owned(), |id| format!("broker {id}"))
    }

    /// `Produce v9 (partition 0, 5 records)`
    pub fn question(&self) -> String {
        let partition = self.key.as_ref().and_then(|key| key.rsplit_once('-'));
        let partition = partition.map(|(_, number)| format!("partition {}", clip(number, 12)));
        let mut parts = Vec::from_iter(partition);
        parts.extend(self.request.in_words());
        let which = match self.interference {
            Some(Interference::DelayedRequest) => "a delayed ",
            Some(Interference::Duplicate) => "a copy of ",
            _ => "",
        };
        let name = format!("{which}{} v{}", clip(&self.api, 40), self.version);
        match parts.is_empty() {
            true => name,
            false => format!("{name} ({})", parts.join(", ")),
        }
    }

    /// `offset 120`, or the error.
    pub fn answer(&self) -> String {
        if self.responded.is_none() {
            return "no response".to_owned();
        }
        let response = &self.response;
        let answer = match (&response.error, response.in_words()) {
            (Some(error), _) => clip(error, 60),
            (None, parts) if !parts.is_empty() => parts.join(", "),
            (None, _) if self.finds_offset() => "no offset".to_owned(),
            (None, _) => "no error".to_owned(),
        };
        match self.interference {
            Some(Interference::DroppedResponse) => answer + " (dropped by a fault)",
            Some(Interference::DelayedResponse) => answer + " (delayed by a fault)",
            Some(Interference::InjectedError) if response.error.is_some() => {
                answer + " (injected by a fault)"
            }
            _ => answer,
        }
    }

    /// Whether it got an error, or no response.
    pub fn has_failed(&self) -> bool {
        self.responded.is_none() || self.response.error.is_some()
    }

    fn finds_offset(&self) -> bool {
        ["ListOffsets", "OffsetFetch", "OffsetForLeaderEpoch"].contains(&self.api.as_str())
    }
}

impl Fields {
    fn in_words(&self) -> Vec<String> {
        let named = |name: &str, value: Option<i64>| Some(format!("{name} {}", value?));
        let long = |value: Option<i32>| value.map(i64::from);
        let decision = self
            .commit
            .map(|commits| if commits { "commit" } else { "abort" });
        let parts = [
            decision.map(str::to_owned),
            named("producer id", self.producer_id),
            named(
                "epoch",
                long(self.producer_epoch.filter(|_| self.producer_id.is_some())),
            ),
            self.batch(),
            self.offsets(),
            named("timestamp", self.timestamp),
            named("leader epoch", long(self.leader_epoch)),
            named("generation", long(self.generation)),
            named("log start offset", self.log_start),
            named(
                "last stable offset",
                self.lso.filter(|_| self.lso != self.high_watermark),
            ),
            named("high watermark", self.high_watermark),
            named("broker", long(self.coordinator)),
            self.aborted_transactions(),
        ];
        parts.into_iter().flatten().collect()
    }

    fn batch(&self) -> Option<String> {
        let count = i64::from(self.records?);
        Some(match (self.sequence.map(i64::from), count) {
            (Some(first), 1) => format!("sequence number {first}"),
            (Some(first), _) => format!("sequence numbers {first} to {}", first + count - 1),
            (None, 1) => "1 record".to_owned(),
            (None, _) => format!("{count} records"),
        })
    }

    fn offsets(&self) -> Option<String> {
        let first = self.offset?;
        Some(match self.last_offset.filter(|last| *last != first) {
            Some(last) => format!("offsets {first} to {last}"),
            None => format!("offset {first}"),
        })
    }

    fn aborted_transactions(&self) -> Option<String> {
        let named = self.aborted.iter().take(ABORTED_MAX);
        let mut each =
            Vec::from_iter(named.map(|(id, first)| format!("producer id {id} from {first}")));
        each.extend((self.aborted.len() > ABORTED_MAX).then(|| "others".to_owned()));
        (!each.is_empty()).then(|| format!("aborted: {}", each.join("; ")))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_sentence_names_both_parties_the_numbers_and_what_a_fault_did() {
        let request: Request = serde_json::from_value(json!({
            "time": 1, "responded": 2, "client": "producer-1", "broker": 2, "api": "Produce",
            "version": 9, "key": "t-0", "interference": "dropped-response",
            "request": {"producer-id": 5, "producer-epoch": 0, "sequence": 10, "records": 3},
            "response": {"offset": 120},
        }))
        .unwrap();
        assert_eq!(
            request.sentence(),
            "producer-1 to broker 2: Produce v9 (partition 0, producer id 5, epoch 0, sequence \
             numbers 10 to 12) → offset 120 (dropped by a fault)"
        );
    }
}
