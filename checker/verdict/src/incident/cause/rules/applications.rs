//! The causes of incidents of a user's application.

use checker_analysis::Kind::{self, *};

use super::super::Rule;
use super::super::conditions::*;
use super::{candidates, cause};

const APPLICATION: &[Kind] = &[
    MissingOutput,
    DuplicateOutput,
    ReorderedOutput,
    UnexpectedOutput,
    WrongAggregate,
    StaleValue,
    ApplicationFailed,
    ApplicationStalled,
];

pub const RULES: &[Rule] = &[
    candidates(
        "partitioner-ignores-key",
        &[ScatteredKey],
        &[],
        "The application's partitioner ignores the key, as some libraries do by default, or its \
         outputs have no key. Its producer's settings tell which.",
    ),
    cause(
        "brokers-failed",
        APPLICATION,
        &[BROKERS_FAILED],
        "A failure of the brokers in this run, which the verdict lists too.",
    ),
    candidates(
        "application-or-late-end-txn",
        APPLICATION,
        &[END_TXN_DELAYED],
        "A defect of the application, or a late EndTxn request that ended its next transaction \
         (KAFKA-17754). A run without that fault, or a client with transaction version 2, tells \
         which.",
    ),
    candidates(
        "sink-removes-outputs",
        &[MissingOutput],
        &[OUTPUTS_REMOVED],
        "The sink has overwritten or removed outputs that it had stored, or its store has lost \
         them. If it is meant to keep only each key's latest value, say `latest = true` in the \
         [output] table of its application file.",
    ),
    candidates(
        "deletions-ignored-or-undone",
        &[StaleValue],
        &[ONLY_DELETED_KEYS],
        "The application does not delete keys, or a repeated write brings a deleted key back. A \
         run with --nemesis none tells which.",
    ),
    candidates(
        "failed-write-ignored",
        &[MissingOutput],
        &[IS_SINK, DATABASE_FAILED],
        "The application ignores a failed write to its store, or was ended after it had committed \
         the offset of an unwritten record; or the store has lost an acknowledged write. A run \
         with only the faults of the store, and the application's log, tell which.",
    ),
    candidates(
        "failed-write-ignored-or-late",
        &[StaleValue],
        &[DATABASE_FAILED],
        "The application ignores a failed write to its store, repeats that write after later \
         writes of the same key, or was ended after it had committed the offset of an unwritten \
         record. A run with only the faults of the store, and the application's log, tell which.",
    ),
    cause(
        "offsets-committed-before-write",
        &[MissingOutput, StaleValue],
        &[IS_SINK, APPLICATION_KILLED],
        "The application commits its offsets before it has written the records to its store.",
    ),
    candidates(
        "sink-drops-inputs",
        &[MissingOutput],
        &[IS_SINK],
        "The application filters those inputs, drops them after an error, or skips them when its \
         group rebalances. Its log tells which.",
    ),
    candidates(
        "writes-out-of-order",
        &[StaleValue, ReorderedOutput],
        &[IS_SINK],
        "The application writes from several threads or instances at once, repeats a write after \
         later ones, drops an input, or commits an offset before its write. Its log tells which.",
    ),
    cause(
        "sink-not-idempotent",
        &[DuplicateOutput],
        &[IS_SINK],
        "The application stores a record again when it reads an input a second time. It neither \
         recognises the record, nor keeps its offsets in the same transaction.",
    ),
    candidates(
        "source-counts-too-early",
        &[MissingOutput],
        &[IS_SOURCE],
        "The application counts a record as sent too early: with acks=0 or acks=1, before its \
         acknowledgement, or after a failed send. Its producer's settings and its log tell which.",
    ),
    candidates(
        "no-rewind-or-aborted-offsets",
        &[MissingOutput],
        &[MAY_ABORT],
        "The application does not rewind after an abort or commits offsets outside its \
         transaction, or the broker applied the offsets of an aborted transaction. A run on \
         another broker tells which.",
    ),
    cause(
        "offsets-committed-before-output",
        &[MissingOutput],
        &[APPLICATION_KILLED],
        "The application commits its offsets before its output is acknowledged or stored. With \
         acks=0, a send that has returned is not acknowledged either.",
    ),
    candidates(
        "failed-send-ignored",
        &[MissingOutput],
        &[ONLY_BROKER_FAULTS],
        "The application ignores a failed send, or sends with acks=0 or acks=1. Its log and its \
         producer's settings tell which.",
    ),
    candidates(
        "inputs-dropped",
        &[MissingOutput],
        &[],
        "The application filters those inputs, drops them after an error, or does not rewind \
         after an abort. Its log tells which.",
    ),
    candidates(
        "state-apart-from-offsets",
        &[WrongAggregate],
        &[],
        "The application does not commit its state and its offsets together, as Kafka Streams \
         does only with processing.guarantee=exactly_once_v2, or it computes something other than \
         its file says. A run with --nemesis none tells which.",
    ),
    candidates(
        "zombie-or-separate-commit",
        &[DuplicateOutput],
        &[HAD_ZOMBIE],
        "The paused instance went on writing after another had taken over its partitions, and \
         nothing fenced it; or the application commits its offsets apart from its output. A run \
         with --nemesis application-kill tells which.",
    ),
    cause(
        "offsets-outside-transaction",
        &[DuplicateOutput],
        &[APPLICATION_KILLED],
        "The application commits its offsets outside the transaction of its output.",
    ),
    candidates(
        "inputs-processed-again",
        &[DuplicateOutput],
        &[],
        "The application's producer is not idempotent, or it processes inputs again whose offsets \
         were not committed with their output. Its log tells which.",
    ),
    candidates(
        "outputs-reordered",
        &[ReorderedOutput],
        &[],
        "The application processes a partition in several threads, or retries a send after later \
         ones. A run with --nemesis none tells which.",
    ),
    candidates(
        "outputs-unexpected",
        &[UnexpectedOutput],
        &[],
        "Some outputs have their input's id in another place, or the application writes records \
         of its own or misses a filter. The output at that offset tells which.",
    ),
    candidates(
        "see-application-log",
        APPLICATION,
        &[],
        "See the application's own log, which the harness keeps as `application.log`.",
    ),
];
