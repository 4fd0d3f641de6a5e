//! The causes of incidents of a user's application.

use checker_analysis::Kind::{self, *};

use super::super::Rule;
use super::super::conditions::*;
use super::candidates;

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
    candidates(
        "writes-out-of-order",
        &[StaleValue, ReorderedOutput],
        &[IS_SINK],
        "The application writes from several threads or instances at once, repeats a write after \
         later ones, drops an input, or commits an offset before its write. Its log tells which.",
    ),
    candidates(
        "inputs-dropped",
        &[MissingOutput],
        &[],
        "The application filters those inputs, ignores a failed write, commits an offset before \
         its output, or does not rewind after an abort; or a sink's store lost an acknowledged \
         write. The application's log tells which.",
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
