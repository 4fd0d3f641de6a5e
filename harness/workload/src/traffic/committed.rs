//! Manages the group's offsets from outside: commits offset 0 before any member joins, and fetches
//! the offsets after all have left. Otherwise a lost commit would show only if a member happened to
//! resume from it.
//!
//! Nothing is fetched during faults: a partitioned coordinator may not know yet that it is deposed.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::ResponseError::{GroupIdNotFound, IllegalGeneration, UnknownMemberId};
use serde_json::{Value as Json, json};
use tokio::time::{Instant, sleep};

use super::Clients;
pub use super::state::group_of;
use super::transaction::Session;
use crate::clients::own::OwnMember;
use crate::clients::own::classify::code_of;
use crate::clients::own::error_log::ErrorLog;
use crate::clients::{Member, WriteKind};
use harness_base::history::{Event, Kind, Process, Value};
use harness_base::note;
use harness_kafka::kafka::{Coordinator, GroupError, Membership, TransactionVersion};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(6);
/// Short, so that requests reach a coordinator while it is still loading its offsets.
const AGAIN: Duration = Duration::from_millis(10);
const BACKOFF: Duration = Duration::from_millis(500);

type Fetched = Result<Vec<(i32, Option<i64>)>, GroupError>;

/// The value of `commit-offsets` and `fetch-offsets`.
pub(super) fn value(clients: &Clients, offsets: &[(i32, impl serde::Serialize)]) -> Value {
    let offsets: BTreeMap<_, _> = offsets
        .iter()
        .map(|(partition, offset)| (clients.key(*partition), offset))
        .collect();
    Value::Json(json!({"group": clients.group_name(), "offsets": offsets}))
}

/// Commits the offset that is `ahead` of the start of every partition. Fails if the group cannot be
/// reached.
pub(crate) async fn begin_at(
    clients: &Clients,
    ahead: i64,
    enough: &(dyn Fn() -> bool + Sync),
) -> Result<(), String> {
    let wait = clients.limits().start().wait(enough);
    let over = || wait.is_over();
    let refused = |error: GroupError| {
        let why = match wait.check(&error) {
            Ok(()) => error.to_string(),
            Err(unmet) => unmet.to_string(),
        };
        format!(
            "group {} cannot commit offsets: {why}; does the cluster have a group coordinator? \
             `harness conform --only offsets` tells",
            clients.group_name()
        )
    };
    let mut coordinator = coordinator(clients);
    let beginning: Vec<(i32, i64)> = (0..clients.partitions)
        .map(|p| (p, clients.start_of(p) + ahead))
        .collect();
    loop {
        // Fetch first: an indeterminate commit of offset 0 would excuse every later rewind to it.
        fetch_with_retries(clients, &mut coordinator, &over)
            .await
            .map_err(refused)?;
        let mut committed = reset(clients, &mut coordinator, &beginning).await;
        if let Err(
            refusal @ GroupError::Refused(UnknownMemberId | IllegalGeneration | GroupIdNotFound),
        ) = committed
        {
            committed = commit_as_member(clients, &mut coordinator, &beginning).await.inspect(|()| {
                let note = format!("Unlike Kafka, the broker refuses a commit from outside an empty group ({refusal}).");
                clients.note(note::Kind::ClusterDiffers, note);
            });
        }
        let Err(error) = committed else {
            return Ok(());
        };
        if over() {
            return Err(refused(error));
        }
        sleep(BACKOFF).await;
    }
}

/// Joins an empty group, commits and leaves.
async fn commit_as_member(
    clients: &Clients,
    coordinator: &mut Coordinator,
    offsets: &[(i32, i64)],
) -> Result<(), GroupError> {
    let mut membership = Membership::none();
    coordinator
        .join(&mut membership, clients.partitions, REQUEST_TIMEOUT)
        .await?;
    let commit = coordinator.commit(&membership, offsets);
    let committed = change(clients, value(clients, offsets), commit).await;
    // Otherwise its session expires.
    let _ = coordinator.leave(&membership).await;
    committed
}

/// Commits once without being a member, as `kafka-consumer-groups.sh --reset-offsets` does.
pub(crate) async fn reset(
    clients: &Clients,
    coordinator: &mut Coordinator,
    offsets: &[(i32, i64)],
) -> Result<(), GroupError> {
    coordinator.connect().await?;
    change(
        clients,
        value(clients, offsets),
        coordinator.commit(&Membership::none(), offsets),
    )
    .await
}

/// Commits a group's start offsets in a transaction, as an application does that assigns its
/// partitions itself. The group has no member, and need not exist yet.
pub(crate) async fn commit_start_offsets(group: &Clients, version: TransactionVersion) {
    let (name, settings) = (group.group_name(), &group.settings);
    let member = OwnMember::new(settings, &name, &group.topic, group.partitions, group.run);
    let offsets = Vec::from_iter((0..group.partitions).map(|it| (it, 0)));
    let mut session = Session::new(group, &name, version);
    let mut transaction = session.invoke(false, Vec::new()).await;
    transaction
        .send_offsets(group, &mut Member::Own(member.into()), &offsets)
        .await;
    transaction.commit().await;
    transaction.complete();
    session.clean_up().await;
}

/// Sends one DeleteGroups request, which is recorded as a commit of no offset.
pub(crate) async fn delete(
    clients: &Clients,
    coordinator: &mut Coordinator,
) -> Result<(), GroupError> {
    coordinator.connect().await?;
    let none = Vec::from_iter((0..clients.partitions).map(|it| (it, Json::Null)));
    change(clients, value(clients, &none), coordinator.delete()).await
}

/// Sends one OffsetDelete request, which is recorded in the same way.
pub(crate) async fn delete_offset(
    clients: &Clients,
    coordinator: &mut Coordinator,
    partition: i32,
) -> Result<(), GroupError> {
    coordinator.connect().await?;
    let none = value(clients, &[(partition, Json::Null)]);
    change(clients, none, coordinator.delete_offsets(&[partition])).await
}

async fn change(
    clients: &Clients,
    value: Value,
    request: impl Future<Output = Result<(), GroupError>>,
) -> Result<(), GroupError> {
    let process = clients.new_process();
    let event = |kind| Event::new(process, kind, "commit-offsets", value.clone());
    clients.recorder.record(event(Kind::Invoke));
    let result = request.await;
    let kind = match &result {
        Ok(()) => Kind::Ok,
        Err(GroupError::Refused(it)) if WriteKind::Commit.is_refused_by(code_of(it.code())) => {
            Kind::Fail
        }
        Err(error) if error.is_unsendable() => Kind::Fail,
        Err(_) => Kind::Info,
    };
    clients
        .recorder
        .record(event(kind).with_error(result.as_ref().err().map(error_json)));
    result
}

/// Fetches the group's offsets, retrying until `over`, as one recorded operation.
pub async fn read_back(clients: &Clients, over: &(dyn Fn() -> bool + Sync)) -> Result<(), String> {
    let mut coordinator = coordinator(clients);
    let fetching = fetch_with_retries(clients, &mut coordinator, over);
    match fetch(clients, clients.new_process(), fetching).await {
        None => Ok(()),
        Some(error) => Err(format!(
            "the offsets of group {} cannot be read: {error}",
            clients.group_name()
        )),
    }
}

/// Records an offset fetch as one operation, and returns its error, if any.
pub(super) async fn fetch(
    clients: &Clients,
    process: Process,
    fetching: impl Future<Output = Fetched>,
) -> Option<GroupError> {
    let bare = |kind| Event::new(process, kind, "fetch-offsets", Value::Json(Json::Null));
    clients.recorder.record(bare(Kind::Invoke));
    let fetched = fetching.await;
    clients.recorder.record(match &fetched {
        Ok(offsets) => Event {
            value: value(clients, offsets),
            ..bare(Kind::Ok)
        },
        Err(error) => bare(Kind::Fail).with_error(Some(error_json(error))),
    });
    fetched.err()
}

pub(crate) fn coordinator(clients: &Clients) -> Coordinator {
    let (settings, group) = (&clients.settings, clients.group_name());
    let errors = ErrorLog::of(settings).with("group", json!(group));
    let mut dialer = settings.dialer();
    // These requests are the harness's, on behalf of no client.
    dialer.client = None;
    Coordinator::new(&settings.bootstrap, &group, &clients.topic, REQUEST_TIMEOUT)
        .on_error(errors.into_listener())
        .with_dialer(dialer)
        .requiring_stable(clients.commits_in_transactions())
        .with_arguments(settings.arguments())
}

/// Fetches the group's offsets once, without recording that.
pub(crate) async fn peek(clients: &Clients) -> Fetched {
    let partitions = Vec::from_iter(0..clients.partitions);
    coordinator(clients).committed(&partitions).await
}

async fn fetch_with_retries(
    clients: &Clients,
    coordinator: &mut Coordinator,
    over: &(dyn Fn() -> bool + Sync),
) -> Fetched {
    let partitions: Vec<i32> = (0..clients.partitions).collect();
    let began = Instant::now();
    loop {
        match coordinator.committed(&partitions).await {
            // A cluster that is slow to start is not hammered.
            Err(error) if !error.is_unsendable() && !over() => {
                sleep(AGAIN.max(began.elapsed() / 100)).await
            }
            fetched => return fetched,
        }
    }
}

fn error_json(error: &GroupError) -> Json {
    json!({"code": error.code(), "message": error.to_string()})
}
