//! What librdkafka says, with its error numbers as they are.
//!
//! A broker may answer with a number that librdkafka has no name for, and librdkafka hands it on.
//! The `rdkafka` crate takes it for one of its enumeration all the same, which ends the process. So
//! whatever a broker can have said is taken from librdkafka's queues here, where an unknown number
//! is [`Code::Unknown`].

use std::borrow::Cow;
use std::ffi::{CStr, c_char, c_int, c_void};
use std::marker::PhantomData;
use std::mem::ManuallyDrop;
use std::ops::Deref;
use std::time::Duration;

use rdkafka::TopicPartitionList;
use rdkafka::bindings::{
    RD_KAFKA_DESTROY_F_NO_CONSUMER_CLOSE, rd_kafka_destroy_flags, rd_kafka_event_destroy,
    rd_kafka_event_error_string, rd_kafka_event_log, rd_kafka_event_message_array,
    rd_kafka_event_message_count, rd_kafka_event_t, rd_kafka_event_topic_partition_list,
    rd_kafka_event_type, rd_kafka_message_status, rd_kafka_message_t, rd_kafka_msg_status_t,
    rd_kafka_queue_destroy, rd_kafka_queue_get_consumer, rd_kafka_queue_get_main,
    rd_kafka_queue_new, rd_kafka_queue_poll, rd_kafka_queue_t, rd_kafka_set_log_queue, rd_kafka_t,
    rd_kafka_topic_partition_list_t,
};
use rdkafka::client::{Client, ClientContext};
use rdkafka::consumer::{BaseConsumer, Consumer as _, ConsumerContext};
use rdkafka::types::RDKafkaErrorCode as Code;

use super::outcome::code_of;

// The crate declares them, too, with an enumeration where these have a number.
unsafe extern "C" {
    fn rd_kafka_event_error(event: *mut rd_kafka_event_t) -> c_int;
    fn rd_kafka_commit(
        client: *mut rd_kafka_t,
        offsets: *const rd_kafka_topic_partition_list_t,
        in_background: c_int,
    ) -> c_int;
}

/// Commits offsets of a group, and waits for the answer.
///
/// # Errors
/// Where there was none, or not a good one.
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

/// A consumer that is a member of a group.
///
/// One that met a fatal error, as when another has taken its place for good, has left its group.
/// librdkafka never ends it if it is to leave once more: `rd_kafka_destroy` waits for ever.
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
            // SAFETY: it is released once, for the crate's own object never is; that one's context
            // and queue stay behind, a few hundred bytes.
            unsafe {
                rd_kafka_destroy_flags(client.native_ptr(), RD_KAFKA_DESTROY_F_NO_CONSUMER_CLOSE);
            }
        } else {
            // SAFETY: it is not used any more.
            unsafe { ManuallyDrop::drop(&mut self.0) };
        }
    }
}

/// One of librdkafka's queues. It is to be dropped before its client.
pub(super) struct Queue {
    native: *mut rd_kafka_queue_t,
}

// SAFETY: librdkafka's queues may be used from any thread.
unsafe impl Send for Queue {}

impl Queue {
    /// Of all that has no queue of its own.
    pub fn main<C: ClientContext>(client: &Client<C>) -> Self {
        // SAFETY: the client is alive; the queue is ours to release.
        let native = unsafe { rd_kafka_queue_get_main(client.native_ptr()) };
        Self::held(native)
    }

    /// Of what a member of a group is told, its records among it.
    pub fn member<C: ClientContext>(client: &Client<C>) -> Self {
        // SAFETY: as above.
        let native = unsafe { rd_kafka_queue_get_consumer(client.native_ptr()) };
        Self::held(native)
    }

    /// Of the log from now on.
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

/// Something that librdkafka says.
pub(super) struct Event {
    native: *mut rd_kafka_event_t,
}

impl Event {
    /// One of librdkafka's `RD_KAFKA_EVENT_...`.
    pub fn kind(&self) -> c_int {
        // SAFETY: the event is alive.
        unsafe { rd_kafka_event_type(self.native) }
    }

    /// The error that it is about.
    pub fn error(&self) -> Code {
        // SAFETY: as above.
        code_of(unsafe { rd_kafka_event_error(self.native) })
    }

    /// The error in words.
    pub fn reason(&self) -> Cow<'_, str> {
        // SAFETY: the text is as long there as the event.
        unsafe { text(rd_kafka_event_error_string(self.native)) }
    }

    /// Facility and text of a line of the log, if it is one.
    pub fn line(&self) -> Option<(Cow<'_, str>, Cow<'_, str>)> {
        let (mut facility, mut line) = (std::ptr::null(), std::ptr::null());
        let level = std::ptr::null_mut();
        // SAFETY: as above; what is not asked for may be null.
        unsafe {
            let other = rd_kafka_event_log(self.native, &mut facility, &mut line, level);
            (other == 0).then(|| (text(facility), text(line)))
        }
    }

    /// Statistics as JSON, if it is a report of them.
    pub fn statistics(&self) -> Option<Cow<'_, str>> {
        let is_report = self.kind() == rdkafka::bindings::RD_KAFKA_EVENT_STATS;
        // SAFETY: the event is of that type, and the text lives as long as it does.
        is_report.then(|| unsafe { text(rdkafka::bindings::rd_kafka_event_stats(self.native)) })
    }

    /// Records of a group, or messages whose fate is known. They are handed over once.
    pub fn messages(&self) -> Vec<Message<'_>> {
        // SAFETY: the buffer is as long as is said; the messages live as long as the event.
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
        // SAFETY: the list is the event's, if it has one, with so many elements.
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
/// It is a text of C, or null, and lives as long as is said.
unsafe fn text<'a>(native: *const c_char) -> Cow<'a, str> {
    if native.is_null() {
        return Cow::Borrowed("");
    }
    // SAFETY: as promised.
    unsafe { CStr::from_ptr(native) }.to_string_lossy()
}

/// A message that librdkafka lends.
#[derive(Clone, Copy)]
pub(super) struct Message<'a> {
    native: *const rd_kafka_message_t,
    lender: PhantomData<&'a rd_kafka_message_t>,
}

impl<'a> Message<'a> {
    /// # Safety
    /// It is a message that lives as long as is said.
    pub unsafe fn lent(native: *const rd_kafka_message_t) -> Self {
        Self {
            native,
            lender: PhantomData,
        }
    }

    /// Why it is none, or was not stored, if that is so.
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

    /// What it was given when it was sent.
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

    pub fn payload(self) -> &'a [u8] {
        // SAFETY: as above; a payload is `len` bytes, and lives as long as its message.
        unsafe {
            let (payload, length) = ((*self.native).payload, (*self.native).len);
            match payload.is_null() {
                true => &[],
                false => std::slice::from_raw_parts(payload.cast(), length),
            }
        }
    }
}
