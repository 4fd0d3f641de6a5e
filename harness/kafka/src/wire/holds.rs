//! Chooses the one request between brokers, or the one response, that a fault holds.

use std::net::IpAddr;

use bytes::Bytes;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use nemesis_core::WireStatus;
use nemesis_core::hold::{Hold, ResponseClass};

use super::frame::RequestHead;
use super::shapes::{decode_request, decode_response};

/// The ends of a connection through the proxy.
#[derive(Clone, Copy)]
pub(super) struct Route {
    pub sender: IpAddr,
    /// The receiver's port.
    pub port: u16,
}

/// A request, or the response to it, on its way through the proxy.
pub(super) struct Passing<'a> {
    pub route: Route,
    pub head: RequestHead,
    pub frame: &'a Bytes,
    pub is_response: bool,
}

/// The holds of one proxy.
#[derive(Default)]
pub(super) struct Holds(Vec<ActiveHold>);

struct ActiveHold {
    hold: Hold,
    /// If the proxy serves several ports, the one that is meant. Controllers send Fetch too.
    port: Option<u16>,
    status: WireStatus,
}

impl Holds {
    pub fn begin(&mut self, tag: &str, hold: Hold, port: Option<u16>) {
        if !self.is_active(tag) {
            let status = WireStatus {
                tag: tag.to_owned(),
                ..WireStatus::default()
            };
            self.0.push(ActiveHold { hold, port, status });
        }
    }

    pub fn end(&mut self, tag: &str) {
        self.0.retain(|active| active.status.tag != tag);
    }

    pub fn is_active(&self, tag: &str) -> bool {
        self.status().any(|status| status.tag == tag)
    }

    pub fn status(&self) -> impl Iterator<Item = &WireStatus> {
        self.0.iter().map(|active| &active.status)
    }

    /// The tag of the fault that holds this message until its end, if one does.
    pub fn take(&mut self, message: &Passing<'_>) -> Option<String> {
        for ActiveHold { hold, port, status } in &mut self.0 {
            let is_elsewhere = port.is_some_and(|port| port != message.route.port);
            if status.hit > 0 || is_elsewhere || !is_chosen(hold, message) {
                continue;
            }
            status.seen += 1;
            if status.seen > u64::from(hold.skip) {
                status.hit = 1;
                return Some(status.tag.clone());
            }
        }
        None
    }
}

fn is_chosen(hold: &Hold, message: &Passing<'_>) -> bool {
    let is_of_type = hold.request.api_key() == message.head.key
        && hold.response.is_some() == message.is_response
        && hold
            .sender
            .is_none_or(|sender| message.route.sender == sender);
    if !is_of_type {
        return false;
    }
    match (hold.response, hold.partition) {
        (None | Some(ResponseClass::Any), None) => true,
        (None, Some(partition)) => fetches(message, partition) == Some(true),
        (Some(class), partition) => is_of_class(message, class, partition) == Some(true),
    }
}

/// In a fetch session, a request names only the partitions whose position has changed.
fn fetches(request: &Passing<'_>, partition: u32) -> Option<bool> {
    let fetch: FetchRequest = decode_request(request.head, request.frame)?;
    let mut named = fetch.topics.iter().flat_map(|topic| &topic.partitions);
    Some(named.any(|named| named.partition == partition.cast_signed()))
}

fn is_of_class(
    response: &Passing<'_>,
    class: ResponseClass,
    partition: Option<u32>,
) -> Option<bool> {
    let (_, fetch) = decode_response::<FetchResponse>(response.head, response.frame)?;
    let all = fetch.responses.iter().flat_map(|topic| &topic.partitions);
    let is_meant = |data: &&PartitionData| {
        partition.is_none_or(|number| data.partition_index == number.cast_signed())
    };
    let mut classes = Vec::from_iter(all.filter(is_meant).map(class_of));
    if fetch.error_code != 0 {
        classes.push(ResponseClass::Error);
    }
    Some(match class {
        ResponseClass::Any => !classes.is_empty(),
        ResponseClass::Empty => classes.iter().all(|found| *found == class),
        _ => classes.contains(&class),
    })
}

fn class_of(partition: &PartitionData) -> ResponseClass {
    if partition.error_code != 0 {
        ResponseClass::Error
    } else if partition.diverging_epoch.end_offset >= 0 {
        ResponseClass::DivergingEpoch
    } else if partition.records.iter().any(|records| !records.is_empty()) {
        ResponseClass::Records
    } else {
        ResponseClass::Empty
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use kafka_protocol::messages::fetch_response::{EpochEndOffset, FetchableTopicResponse};
    use nemesis_core::hold::HeldRequest;
    use nemesis_core::wire::Request;

    use super::*;
    use crate::wire::shapes::encode;

    const HEAD: RequestHead = RequestHead {
        key: 1,
        version: 12,
        correlation: 0,
    };
    const PORT: u16 = 9093;
    const FOLLOWER: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 2);

    fn response(partition: PartitionData) -> Bytes {
        let topic = FetchableTopicResponse::default().with_partitions(vec![partition]);
        let fetch = FetchResponse::default().with_responses(vec![topic]);
        encode(HEAD.version, &[0; 5], &fetch).unwrap()
    }

    fn is_held(holds: &mut Holds, sender: Ipv4Addr, frame: &Bytes) -> bool {
        let message = Passing {
            route: Route {
                sender: sender.into(),
                port: PORT,
            },
            head: HEAD,
            frame,
            is_response: true,
        };
        holds.take(&message).is_some()
    }

    #[test]
    fn a_response_is_chosen_by_its_class() {
        let empty = PartitionData::default();
        let diverging = EpochEndOffset::default().with_end_offset(0);
        let classes = [
            (ResponseClass::Empty, empty.clone()),
            (ResponseClass::Error, empty.clone().with_error_code(6)),
            (
                ResponseClass::DivergingEpoch,
                empty.clone().with_diverging_epoch(diverging),
            ),
            (ResponseClass::Records, empty.with_records(Some("x".into()))),
        ];
        for (wanted, _) in &classes {
            for (class, partition) in &classes {
                let mut holds = Holds::default();
                let request = HeldRequest::new(Request::ReplicaFetch);
                holds.begin("f1", Hold::new(&request, None, Some(*wanted)), None);
                let frame = response(partition.clone());
                assert_eq!(is_held(&mut holds, FOLLOWER, &frame), wanted == class);
            }
        }
    }

    #[test]
    fn only_one_response_of_the_sender_and_the_partition_is_held() {
        let mut request = HeldRequest::new(Request::ReplicaFetch);
        request.partition = Some(3);
        request.skip = 1;
        let mut holds = Holds::default();
        let hold = Hold::new(&request, Some(FOLLOWER), Some(ResponseClass::Any));
        holds.begin("f1", hold, Some(PORT));
        holds.begin("f2", hold, Some(PORT + 1));
        let about = |number| response(PartitionData::default().with_partition_index(number));
        for _ in 0..2 {
            assert!(!is_held(&mut holds, Ipv4Addr::LOCALHOST, &about(3)));
            assert!(!is_held(&mut holds, FOLLOWER, &about(4)));
        }
        let held = [(); 3].map(|()| is_held(&mut holds, FOLLOWER, &about(3)));
        assert_eq!(held, [false, true, false]);
        assert_eq!(
            Vec::from_iter(holds.status().map(|status| status.seen)),
            [2, 0]
        );
    }
}
