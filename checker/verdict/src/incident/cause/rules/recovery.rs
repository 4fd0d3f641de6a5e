//! The causes of brokers and topics that do not recover.

use checker_analysis::Kind::*;

use super::super::Rule;
use super::super::conditions::*;
use super::{candidates, cause, invariant};

pub const RULES: &[Rule] = &[
    cause(
        "metadata-change-not-stored",
        &[DeletedTopicReturned, SettingForgotten],
        &[AFTER_RESTART],
        "The change is not stored, or not applied when the metadata is loaded at startup.",
    ),
    cause(
        "fsync-error-ignored",
        &[GoesOnAfterFailedSync],
        &[],
        "The error of fsync is logged or retried, instead of being fatal.",
    ),
    cause(
        "last-batch-removed",
        &[ReaderStuck],
        &[COMPACTED],
        "The cleaner removed the last batch of the log, so no Fetch response moves a consumer \
         past its offsets (KAFKA-17076).",
    )
    .published_as("KAFKA-17076"),
    invariant(
        "replica-added-and-removed",
        &[NotWhole],
        &[ADDED_AND_REMOVED],
        "The controller lists a broker as both adding and removing, so the reassignment cannot \
         finish.",
    ),
    cause(
        "unknown-broker-assigned",
        &[NotWhole],
        &[TOO_MANY_REPLICAS],
        "Replicas are assigned to brokers that do not exist.",
    ),
    candidates(
        "under-replicated",
        &[NotWhole],
        &[UNDER_REPLICATED],
        "A replica cannot catch up, is not added to the ISR, or is not running. Its log end \
         offset beside the leader's tells which.",
    ),
];
