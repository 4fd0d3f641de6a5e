//! Ways to alter a response.

use bytes::Bytes;
use harness_base::record::Record;
use harness_kafka::kafka::{Batch, Codec};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey::{self, ApiVersions, Fetch};
use serde_json::{Value as Json, json};

use crate::client::{batch_of, definition, edited, record};

/// A response on its way to a case.
pub struct Passing<'a> {
    pub api: ApiKey,
    pub request: &'a Json,
    pub response: Json,
    correlation_id: [u8; 4],
    is_cut_off: bool,
}

/// What a broker does wrong during one case.
pub struct Alteration {
    edit: Box<dyn FnMut(&mut Passing<'_>)>,
    /// Whether it only gives an error or garbles a response. That shows nothing about data.
    pub fails_requests: bool,
}

impl Alteration {
    pub fn apply(&mut self, api: ApiKey, version: i16, request: &Json, frame: Bytes) -> Bytes {
        let [_, schema] = definition(api);
        let has_tags = schema.is_flexible(version) && api != ApiVersions;
        let (header, body) = frame.split_at(4 + usize::from(has_tags));
        let Ok((response, _)) = schema.decode(version, body) else {
            return frame;
        };
        let mut passing = Passing {
            api,
            request,
            response,
            correlation_id: *header.first_chunk().unwrap(),
            is_cut_off: false,
        };
        (self.edit)(&mut passing);
        let mut body = schema.encode(version, &passing.response);
        if passing.is_cut_off {
            body.truncate(body.len() / 2);
        }
        [&passing.correlation_id, &header[4..], &body]
            .concat()
            .into()
    }

    /// It begins with the `count`th request of an API.
    pub fn from(mut self, api: ApiKey, count: usize) -> Self {
        let mut seen = 0;
        let fails_requests = self.fails_requests;
        let edit = move |passing: &mut Passing<'_>| {
            seen += usize::from(passing.api == api);
            if seen >= count {
                (self.edit)(passing);
            }
        };
        Self {
            edit: Box::new(edit),
            fails_requests,
        }
    }

    /// It applies only to requests that have this value in a field of that name.
    pub fn when(mut self, name: &'static str, value: impl Into<Json>) -> Self {
        let value = value.into();
        let fails_requests = self.fails_requests;
        let edit = move |passing: &mut Passing<'_>| {
            let mut is_meant = false;
            each_field(&mut passing.request.clone(), name, &mut |field| {
                is_meant |= *field == value;
            });
            if is_meant {
                (self.edit)(passing);
            }
        };
        Self {
            edit: Box::new(edit),
            fails_requests,
        }
    }

    pub fn failing_requests(self) -> Self {
        Self {
            fails_requests: true,
            ..self
        }
    }
}

fn each_field(value: &mut Json, name: &str, edit: &mut dyn FnMut(&mut Json)) {
    for element in value.as_array_mut().into_iter().flatten() {
        each_field(element, name, edit);
    }
    for (key, field) in value.as_object_mut().into_iter().flatten() {
        match key == name {
            true => edit(field),
            false => each_field(field, name, edit),
        }
    }
}

pub fn of_api(api: ApiKey, mut edit: impl FnMut(&mut Passing<'_>) + 'static) -> Alteration {
    let edit = move |passing: &mut Passing<'_>| {
        if passing.api == api {
            edit(passing);
        }
    };
    Alteration {
        edit: Box::new(edit),
        fails_requests: false,
    }
}

/// Edits every field of this name.
pub fn field(
    api: ApiKey,
    name: &'static str,
    mut edit: impl FnMut(&mut Json) + 'static,
) -> Alteration {
    of_api(api, move |passing| {
        each_field(&mut passing.response, name, &mut edit);
    })
}

pub fn set(api: ApiKey, name: &'static str, value: impl Into<Json>) -> Alteration {
    let value = value.into();
    field(api, name, move |field| field.clone_from(&value))
}

pub fn add(api: ApiKey, name: &'static str, difference: i64) -> Alteration {
    field(api, name, move |field| {
        *field = json!(field.as_i64().unwrap() + difference);
    })
}

/// Takes the last element from every list of this name.
pub fn shorten(api: ApiKey, name: &'static str) -> Alteration {
    field(api, name, |list| drop(list.as_array_mut().map(Vec::pop)))
}

/// Reports a success in place of a refusal. Errors that pass by themselves stay.
pub fn accept(api: ApiKey) -> Alteration {
    field(api, "error_code", |code| {
        let error = ResponseError::try_from_code(code.as_i64().unwrap() as i16);
        let is_not_ready = matches!(
            error,
            Some(
                ResponseError::CoordinatorLoadInProgress
                    | ResponseError::CoordinatorNotAvailable
                    | ResponseError::NotCoordinator
                    | ResponseError::NotLeaderOrFollower
                    | ResponseError::ConcurrentTransactions
            )
        );
        if !is_not_ready {
            *code = json!(0);
        }
    })
}

pub fn refuse(api: ApiKey, error: ResponseError) -> Alteration {
    set(api, "error_code", error.code()).failing_requests()
}

pub fn cut_off(api: ApiKey) -> Alteration {
    of_api(api, |passing| passing.is_cut_off = true).failing_requests()
}

/// Gives a response the correlation id of a neighbouring request.
pub fn mix_up(api: ApiKey) -> Alteration {
    of_api(api, |passing| passing.correlation_id[3] ^= 1).failing_requests()
}

/// Edits the batches of each partition in a Fetch response. `edit` also gets the high watermark.
fn batches(mut edit: impl FnMut(&mut Vec<Bytes>, i64) + 'static) -> Alteration {
    field(Fetch, "partitions", move |partitions| {
        for partition in partitions.as_array_mut().unwrap() {
            let hexadecimal = partition["records"].as_str().unwrap_or_default();
            let mut rest = Bytes::from(hex::decode(hexadecimal).unwrap());
            let each = std::iter::from_fn(|| Batch::take(&mut rest));
            let mut all = Vec::from_iter(each.map(|batch| batch.bytes().clone()));
            edit(&mut all, partition["high_watermark"].as_i64().unwrap());
            partition["records"] = hex::encode(all.concat()).into();
        }
    })
}

fn at_offset(offset: i64, record: Record) -> Bytes {
    edited(&batch_of(&[record], Codec::None), |bytes| {
        bytes[..8].copy_from_slice(&offset.to_be_bytes());
    })
}

fn records_of(batch: &Bytes) -> Vec<(i64, Record)> {
    let stored = Batch::take(&mut batch.clone()).unwrap().records().unwrap();
    let owned = |stored: harness_kafka::kafka::Stored| {
        let headers = stored.record.headers.into_iter();
        let record = Record {
            key: stored.record.key.map(Vec::from),
            value: stored.record.value.map(Vec::from),
            headers: Vec::from_iter(
                headers.map(|(name, value)| (name.into(), value.map(Vec::from))),
            ),
            timestamp: stored.record.timestamp,
        };
        (stored.offset, record)
    };
    stored.into_iter().map(owned).collect()
}

/// Edits the fetched records with their offsets. It suits only logs without transactions.
pub fn records(mut edit: impl FnMut(&mut Vec<(i64, Record)>) + 'static) -> Alteration {
    batches(move |batches, _| {
        let mut all = Vec::from_iter(batches.iter().flat_map(records_of));
        edit(&mut all);
        let each = all.into_iter();
        *batches = each
            .map(|(offset, record)| at_offset(offset, record))
            .collect();
    })
}

pub fn each_record(edit: fn(&mut Record)) -> Alteration {
    records(move |all| all.iter_mut().for_each(|(_, record)| edit(record)))
}

/// Loses the record at the offset of each fetch.
pub fn skip_first() -> Alteration {
    of_api(Fetch, |passing| {
        let offset = passing.request["topics"][0]["partitions"][0]["fetch_offset"].as_i64();
        let mut keep_later = records(move |all| all.retain(|(own, _)| Some(*own) > offset));
        (keep_later.edit)(passing);
    })
}

/// Loses every batch that has this value.
pub fn lose(value: &'static str) -> Alteration {
    batches(move |batches, _| {
        let has_it =
            |(_, record): &(i64, Record)| record.value.as_deref() == Some(value.as_bytes());
        batches.retain(|batch| !records_of(batch).iter().any(has_it));
    })
}

/// Has a further record with this value at the end of the log.
pub fn append(value: &'static str) -> Alteration {
    batches(move |batches, end| batches.push(at_offset(end, record(value))))
}

/// Swaps the first two records.
pub fn swap() -> Alteration {
    records(|all| {
        if let [(_, first), (_, second), ..] = &mut all[..] {
            std::mem::swap(first, second);
        }
    })
}

/// Gives each partition of a Fetch response the records of the other.
pub fn cross() -> Alteration {
    of_api(Fetch, |passing| {
        let mut all = Vec::new();
        each_field(&mut passing.response, "records", &mut |own| {
            all.push(own.take())
        });
        each_field(&mut passing.response, "records", &mut |own| {
            *own = all.pop().unwrap();
        });
    })
}

/// Returns the records of aborted transactions as if they were committed.
pub fn forget_aborts() -> Alteration {
    set(Fetch, "aborted_transactions", json!([]))
}

/// Repeats the first value of a field in every later response.
pub fn keep_first(api: ApiKey, name: &'static str) -> Alteration {
    let mut first = None;
    field(api, name, move |field| {
        *field = first.get_or_insert(field.clone()).clone();
    })
}
