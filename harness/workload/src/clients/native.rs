//! Reads librdkafka's event queues directly, to get raw error codes.
//!
//! librdkafka passes on error codes that it has no name for. The `rdkafka` crate treats them as
//! values of its enum anyway, which aborts the process. So everything that can come from a broker
//! is read here, where an unknown code becomes [`Code::Unknown`].

use std::borrow::Cow;
use std::ffi::{CStr, c_char, c_int, c_void};
use std::marker::PhantomData;
use std::mem::ManuallyDrop;
use std::ops::Deref;
use std::time::Duration;

use harness_base::record::Record;
use rdkafka::TopicPartitionList;
use rdkafka::bindings::{
    RD_KAFKA_DESTROY_F_NO_CONSUMER_CLOSE, rd_kafka_commit_transaction, rd_kafka_destroy_flags,
    rd_kafka_error_destroy, rd_kafka_error_is_retriable, rd_kafka_error_name,
    rd_kafka_error_string, rd_kafka_error_txn_requires_abort, rd_kafka_event_destroy,
    rd_kafka_event_error_string, rd_kafka_event_log, rd_kafka_event_message_array,
    rd_kafka_event_message_count, rd_kafka_event_t, rd_kafka_event_topic_partition,
    rd_kafka_event_topic_partition_list, rd_kafka_event_type, rd_kafka_headers_t,
    rd_kafka_message_broker_id, rd_kafka_message_status, rd_kafka_message_t, rd_kafka_msg_status_t,
    rd_kafka_queue_destroy, rd_kafka_queue_get_consumer, rd_kafka_queue_get_main,
    rd_kafka_queue_new, rd_kafka_queue_poll, rd_kafka_queue_t, rd_kafka_set_log_queue, rd_kafka_t,
    rd_kafka_timestamp_type_t, rd_kafka_topic_partition_destroy, rd_kafka_topic_partition_list_t,
};
use rdkafka::client::{Client, ClientContext};
use rdkafka::consumer::{BaseConsumer, Consumer as _, ConsumerContext};
use rdkafka::types::RDKafkaErrorCode as Code;

use super::outcome::code_of;

// The crate declares these too, but returning an enum instead of an integer.
unsafe extern "C" {
    fn rd_kafka_event_error(event: *mut rd_kafka_event_t) -> c_int;
    fn rd_kafka_message_headers(
        message: *const rd_kafka_message_t,
        headers: *mut *mut rd_kafka_headers_t,
    ) -> c_int;
    fn rd_kafka_message_timestamp(message: *const rd_kafka_message_t, kind: *mut c_int) -> i64;
    fn rd_kafka_header_get_all(
        headers: *const rd_kafka_headers_t,
        index: usize,
        name: *mut *const c_char,
        value: *mut *const c_void,
        length: *mut usize,
    ) -> c_int;
    fn rd_kafka_commit(
        client: *mut rd_kafka_t,
        offsets: *const rd_kafka_topic_partition_list_t,
        in_background: c_int,
    ) -> c_int;
}

/// Commits a group's offsets synchronously.
pub(super) fn commit<C: ClientContext>(
    client: &Client<C>,
    offsets: &TopicPartitionList,
) -> Result<(), Code> {
    // SAFETY: client and list are alive, and the list is only read.
    match unsafe { rd_kafka_commit(client.native_ptr(), offsets.ptr(), 0) } {
        0 => Ok(()),
        number => Err(code_of(number)),
    }
}

/// Why a transaction was not committed.
pub(super) struct CommitError {
    /// librdkafka's name of the error, which may be one that the crate does not know.
    pub name: String,
    pub reason: String,
    pub is_retriable: bool,
    pub requires_abort: bool,
}

/// Commits a producer's transaction. The crate's method first polls the main queue for up to
/// 100 ms, which would take events away from their listener.
pub(super) fn commit_transaction<C: ClientContext>(
    client: &Client<C>,
    within: Duration,
) -> Result<(), CommitError> {
    let within = c_int::try_from(within.as_millis()).unwrap_or(c_int::MAX);
    // SAFETY: the client is alive. An error is ours, and is copied before it is released.
    unsafe {
        let native = rd_kafka_commit_transaction(client.native_ptr(), within);
        if native.is_null() {
            return Ok(());
        }
        let error = CommitError {
            name: text(rd_kafka_error_name(native)).into_owned(),
            reason: text(rd_kafka_error_string(native)).into_owned(),
            is_retriable: rd_kafka_error_is_retriable(native) != 0,
            requires_abort: rd_kafka_error_txn_requires_abort(native) != 0,
        };
        rd_kafka_error_destroy(native);
        Err(error)
    }
}

/// A consumer that is a member of a group.
///
/// After a fatal error, such as being fenced, it has already left its group. If it is asked to
/// leave again, `rd_kafka_destroy` hangs forever.
pub(super) struct Member<C: ConsumerContext>(ManuallyDrop<BaseConsumer<C>>);

impl<C: ConsumerContext> Member<C> {
    pub fn new(consumer: BaseConsumer<C>) -> Self {
        Self(ManuallyDrop::new(consumer))
    }
}

impl<C: ConsumerContext> Deref for Member<C> {
    type Target = BaseConsumer<C>;

    fn deref(&self) -> &BaseConsumer<C> {
        &self.0
    }
}

impl<C: ConsumerContext> Drop for Member<C> {
    fn drop(&mut self) {
        let client = self.0.client();
        if client.fatal_error().is_some() {
            // SAFETY: it is destroyed once, because the crate's own object is never dropped. That
            // leaks its context and queue, a few hundred bytes.
            unsafe {
                rd_kafka_destroy_flags(client.native_ptr(), RD_KAFKA_DESTROY_F_NO_CONSUMER_CLOSE);
            }
        } else {
            // SAFETY: it is not used any more.
            unsafe { ManuallyDrop::drop(&mut self.0) };
        }
    }
}

/// One of librdkafka's queues. Must be dropped before its client.
pub(super) struct Queue {
    native: *mut rd_kafka_queue_t,
}

// SAFETY: librdkafka's queues may be used from any thread.
unsafe impl Send for Queue {}

impl Queue {
    /// The main queue, for events that have no queue of their own.
    pub fn main<C: ClientContext>(client: &Client<C>) -> Self {
        // SAFETY: the client is alive; the queue is ours to release.
        let native = unsafe { rd_kafka_queue_get_main(client.native_ptr()) };
        Self::held(native)
    }

    /// A group member's queue, which includes its records.
    pub fn member<C: ClientContext>(client: &Client<C>) -> Self {
        // SAFETY: as above.
        let native = unsafe { rd_kafka_queue_get_consumer(client.native_ptr()) };
        Self::held(native)
    }

    /// Redirects the log to a new queue.
    pub fn log<C: ClientContext>(client: &Client<C>) -> Self {
        // SAFETY: as above. The client holds the queue for as long as it writes there.
        let native = unsafe {
            let native = rd_kafka_queue_new(client.native_ptr());
            rd_kafka_set_log_queue(client.native_ptr(), native);
            native
        };
        Self::held(native)
    }

    fn held(native: *mut rd_kafka_queue_t) -> Self {
        assert!(!native.is_null(), "librdkafka has such a queue");
        Self { native }
    }

    /// The next event, as soon as there is one, at the latest after `within`.
    pub fn next(&self, within: Duration) -> Option<Event> {
        let within = c_int::try_from(within.as_millis()).unwrap_or(c_int::MAX);
        // SAFETY: the queue is alive; the event is ours to release.
        let native = unsafe { rd_kafka_queue_poll(self.native, within) };
        (!native.is_null()).then_some(Event { native })
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        // SAFETY: each is released once.
        unsafe { rd_kafka_queue_destroy(self.native) };
    }
}

/// An event from one of librdkafka's queues.
pub(super) struct Event {
    native: *mut rd_kafka_event_t,
}

impl Event {
    /// One of librdkafka's `RD_KAFKA_EVENT_...`.
    pub fn kind(&self) -> c_int {
        // SAFETY: the event is alive.
        unsafe { rd_kafka_event_type(self.native) }
    }

    pub fn error(&self) -> Code {
        // SAFETY: as above.
        code_of(unsafe { rd_kafka_event_error(self.native) })
    }

    /// The partition that the event concerns, if any.
    pub fn partition(&self) -> Option<i32> {
        // SAFETY: the event is alive, and the result is null or a copy that we own.
        unsafe {
            let copy = rd_kafka_event_topic_partition(self.native);
            if copy.is_null() {
                return None;
            }
            let partition = (*copy).partition;
            rd_kafka_topic_partition_destroy(copy);
            Some(partition)
        }
    }

    /// The error's description.
    pub fn reason(&self) -> Cow<'_, str> {
        // SAFETY: the text lives as long as the event.
        unsafe { text(rd_kafka_event_error_string(self.native)) }
    }

    /// The facility and text, if this is a log event.
    pub fn line(&self) -> Option<(Cow<'_, str>, Cow<'_, str>)> {
        let (mut facility, mut line) = (std::ptr::null(), std::ptr::null());
        let level = std::ptr::null_mut();
        // SAFETY: as above; what is not asked for may be null.
        unsafe {
            let other = rd_kafka_event_log(self.native, &mut facility, &mut line, level);
            (other == 0).then(|| (text(facility), text(line)))
        }
    }

    /// The JSON, if this is a statistics event.
    pub fn statistics(&self) -> Option<Cow<'_, str>> {
        let is_report = self.kind() == rdkafka::bindings::RD_KAFKA_EVENT_STATS;
        // SAFETY: the event is of that type, and the text lives as long as it does.
        is_report.then(|| unsafe { text(rdkafka::bindings::rd_kafka_event_stats(self.native)) })
    }

    /// Fetched records or delivery reports. They can be taken only once.
    pub fn messages(&self) -> Vec<Message<'_>> {
        // SAFETY: the buffer has the stated length; the messages live as long as the event.
        unsafe {
            let mut natives = vec![std::ptr::null(); rd_kafka_event_message_count(self.native)];
            let buffer = natives.as_mut_ptr();
            let count = rd_kafka_event_message_array(self.native, buffer, natives.len());
            let lent = natives.into_iter().take(count);
            lent.map(|native| Message::lent(native)).collect()
        }
    }

    /// The partitions that a rebalance is about.
    pub fn partitions(&self) -> Vec<i32> {
        // SAFETY: the list, if any, belongs to the event and has `cnt` elements.
        unsafe {
            let Some(list) = rd_kafka_event_topic_partition_list(self.native).as_ref() else {
                return Vec::new();
            };
            let each = (0..usize::try_from(list.cnt).unwrap_or(0)).map(|at| list.elems.add(at));
            each.map(|element| (*element).partition).collect()
        }
    }
}

impl Drop for Event {
    fn drop(&mut self) {
        // SAFETY: each is released once.
        unsafe { rd_kafka_event_destroy(self.native) };
    }
}

/// # Safety
/// `native` is null, or a C string that lives for `'a`.
unsafe fn text<'a>(native: *const c_char) -> Cow<'a, str> {
    if native.is_null() {
        return Cow::Borrowed("");
    }
    // SAFETY: as promised.
    unsafe { CStr::from_ptr(native) }.to_string_lossy()
}

/// A message borrowed from librdkafka.
#[derive(Clone, Copy)]
pub(super) struct Message<'a> {
    native: *const rd_kafka_message_t,
    lender: PhantomData<&'a rd_kafka_message_t>,
}

impl<'a> Message<'a> {
    /// # Safety
    /// `native` points to a message that lives for `'a`.
    pub unsafe fn lent(native: *const rd_kafka_message_t) -> Self {
        Self {
            native,
            lender: PhantomData,
        }
    }

    /// The fetch or delivery error, if any.
    pub fn error(self) -> Option<Code> {
        // SAFETY: the message is alive, and an error is as large as an `int`.
        let number = unsafe { (&raw const (*self.native).err).cast::<c_int>().read() };
        (number != 0).then(|| code_of(number))
    }

    pub fn partition(self) -> i32 {
        // SAFETY: the message is alive.
        unsafe { (*self.native).partition }
    }

    pub fn offset(self) -> i64 {
        // SAFETY: as above.
        unsafe { (*self.native).offset }
    }

    /// The id of the broker that returned or acknowledged it, or -1.
    pub fn broker(self) -> i32 {
        // SAFETY: as above.
        unsafe { rd_kafka_message_broker_id(self.native) }
    }

    /// The opaque value that it was sent with.
    pub fn ticket(self) -> usize {
        // SAFETY: as above.
        let ticket: *mut c_void = unsafe { (*self.native)._private };
        ticket as usize
    }

    /// Whether librdkafka thinks that it was stored.
    pub fn status(self) -> rd_kafka_msg_status_t {
        // SAFETY: as above.
        unsafe { rd_kafka_message_status(self.native) }
    }

    /// Its value; `None` for a tombstone.
    pub fn value(self) -> Option<&'a [u8]> {
        // SAFETY: as above; a payload is `len` bytes, and lives as long as its message.
        unsafe { bytes((*self.native).payload, (*self.native).len) }
    }

    pub fn key(self) -> Option<&'a [u8]> {
        // SAFETY: the same holds for a key.
        unsafe { bytes((*self.native).key, (*self.native).key_len) }
    }

    pub fn record(self) -> Record<&'a [u8]> {
        let mut kind = 0;
        // SAFETY: the message is alive.
        let timestamp = unsafe { rd_kafka_message_timestamp(self.native, &mut kind) };
        let is_brokers =
            kind == rd_kafka_timestamp_type_t::RD_KAFKA_TIMESTAMP_LOG_APPEND_TIME as c_int;
        Record {
            key: self.key(),
            value: self.value(),
            headers: (0..).map_while(|it| self.header(it)).collect(),
            timestamp: (!is_brokers).then_some(timestamp),
        }
    }

    fn header(self, index: usize) -> Option<(&'a [u8], Option<&'a [u8]>)> {
        let (mut headers, mut name) = (std::ptr::null_mut(), std::ptr::null());
        let (mut value, mut length) = (std::ptr::null(), 0);
        // SAFETY: the headers belong to the message, and are read only if it has that many.
        unsafe {
            let has_it = rd_kafka_message_headers(self.native, &mut headers) == 0
                && rd_kafka_header_get_all(headers, index, &mut name, &mut value, &mut length) == 0;
            has_it.then(|| (CStr::from_ptr(name).to_bytes(), bytes(value, length)))
        }
    }
}

/// # Safety
/// `start` is null, or points to `length` bytes that live for `'a`.
unsafe fn bytes<'a>(start: *const c_void, length: usize) -> Option<&'a [u8]> {
    // SAFETY: as promised.
    (!start.is_null()).then(|| unsafe { std::slice::from_raw_parts(start.cast(), length) })
}
