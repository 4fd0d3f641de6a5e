//! A new consumer reads part of one partition again, as an application restores its state.

use std::ops::Range;
use std::time::Duration;

use tokio::time::Instant;

use super::Clients;
use super::consumers::{POLL, assign, poll};
use crate::clients::{OffsetReset, run_concurrently};

/// A read that gets nothing for this long is given up.
const SILENCE: Duration = Duration::from_secs(2);

/// Returns the number of records at these offsets, and whether the read got past them.
pub async fn count(clients: &Clients, partition: i32, offsets: Range<i64>) -> (u32, bool) {
    let mut clients = clients.group();
    clients.settings.options.reset = OffsetReset::Error;
    let silence = clients.limits().current_timeout(SILENCE);
    clients.settings.wait_for_responses(silence);
    let library = clients.settings.library;
    // Without optimisation, every caller would keep several copies of this future on its stack.
    let work = Box::pin(async move { read(&clients, partition, offsets).await });
    run_concurrently(library, "reread", work).await
}

/// [`count`] on the caller's thread, which librdkafka blocks.
pub(crate) async fn read(clients: &Clients, partition: i32, offsets: Range<i64>) -> (u32, bool) {
    let process = clients.new_process();
    let from = offsets
        .start
        .max(clients.first_kept(partition))
        .max(clients.start_of(partition));
    let Some(mut reader) = assign(clients, process, &[(partition, from)]) else {
        return (0, false);
    };
    reader.report_ends();
    let (mut records, mut last_progress) = (0, Instant::now());
    while !clients.stopping() && last_progress.elapsed() < clients.limits().current_timeout(SILENCE)
    {
        let received = poll(clients, process, &mut reader, POLL).await;
        let within = received.records.iter().filter(|it| it.offset < offsets.end);
        records += within.count() as u32;
        let last = received.records.last().map(|it| it.offset + 1);
        let is_refused = received.problems.iter().any(|it| it.ends);
        if is_refused || !received.ends.is_empty() || last >= Some(offsets.end) {
            return (records, !is_refused);
        }
        if last.is_some() {
            last_progress = Instant::now();
        }
    }
    (records, false)
}
