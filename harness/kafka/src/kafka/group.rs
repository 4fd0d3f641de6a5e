//! A client of a group's coordinator: finding it, and sending it requests. It never retries, so an
//! error describes the only attempt.

use std::ops::RangeInclusive;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{EndTxnRequest, GroupId, OffsetFetchRequest, TopicName};
use kafka_protocol::protocol::{Request, StrBytes};

use super::arguments::Arguments;
use super::conn::{Dialer, api_of};
use super::coordinator::{CoordinatorKey, locate};
use super::errors::name_of;
use super::{Conn, Culprit, RequestError};

/// Later versions of OffsetFetch are batched.
pub(super) const FETCH_VERSION_MAX: i16 = 7;

/// Why a request to a coordinator failed.
#[derive(Debug, thiserror::Error)]
pub enum GroupError {
    /// Nothing was sent.
    #[error("FindCoordinator returned no coordinator")]
    NoCoordinator,
    /// There was no response.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// The response has an error code.
    #[error("the coordinator returned {}", name_of(.0.code()))]
    Refused(ResponseError),
    #[error("the coordinator's response lacks {0}")]
    Lacks(&'static str),
}

impl GroupError {
    /// Whether the broker lacks the API, so that retrying is pointless.
    pub fn is_unsupported(&self) -> bool {
        matches!(self, Self::Request(RequestError::Unsupported { .. }))
    }

    /// Kafka's name of the error, or the harness's if there is no error code.
    pub fn code(&self) -> String {
        match self {
            Self::NoCoordinator => "COORDINATOR_NOT_AVAILABLE".to_owned(),
            Self::Request(error) => error.code().to_owned(),
            Self::Refused(error) => name_of(error.code()),
            Self::Lacks(_) => "MALFORMED".to_owned(),
        }
    }

    /// Whether nothing was sent, and a retry would not be sent either.
    pub fn is_unsendable(&self) -> bool {
        self.is_unsupported()
            || matches!(self, Self::Request(error) if error.culprit() == Culprit::Harness)
    }
}

/// The member and generation on whose behalf a request is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Membership {
    /// The member id that the coordinator assigned.
    pub member: StrBytes,
    /// The generation that it joined.
    pub generation: i32,
}

impl Membership {
    /// For a client that is not a member.
    pub fn none() -> Self {
        Self {
            member: StrBytes::default(),
            generation: -1,
        }
    }
}

/// The coordinator of a group that consumes one topic. It is rediscovered after a failure.
pub struct Coordinator {
    bootstrap: Vec<String>,
    /// Round-robin index of the bootstrap server to query next.
    turn: usize,
    conn: Option<Conn>,
    pub(super) group: GroupId,
    pub(super) topic: TopicName,
    /// The timeout of requests that do not wait for other members.
    pub(super) within: Duration,
    /// `group` is a transactional id, and this is its transaction coordinator.
    pub(super) is_of_transactions: bool,
    pub(super) requires_stable: bool,
    /// Members of the consumer protocol must commit in the newest version (KIP-848).
    pub(super) is_of_consumer_protocol: bool,
    dialer: Dialer,
    /// The metadata of each committed offset, unless `arguments` decides it.
    pub(super) metadata: Option<StrBytes>,
    pub(super) arguments: Arguments,
    /// The `group.instance.id` of a static member (KIP-345).
    pub(super) instance: Option<StrBytes>,
    /// The assignor that a member of the consumer protocol asks for.
    pub(super) assignor: Option<&'static str>,
    /// The API of the last request that got a response.
    last_api: &'static str,
    /// The broker that was last found to be the coordinator.
    broker: Option<i32>,
    on_error: Option<ErrorListener>,
}

/// It is told the names of an API and of the error code in its response, and which coordinator
/// has responded.
type ErrorListener = Box<dyn Fn(&str, &str, Option<i32>) + Send + Sync>;

impl Coordinator {
    /// Connects on first use.
    pub fn new(bootstrap: &str, group: &str, topic: &str, within: Duration) -> Self {
        Self {
            bootstrap: bootstrap
                .split(',')
                .map(|address| address.trim().to_owned())
                .collect(),
            turn: 0,
            conn: None,
            group: GroupId(group.to_owned().into()),
            topic: TopicName(topic.to_owned().into()),
            within,
            is_of_transactions: false,
            requires_stable: false,
            is_of_consumer_protocol: false,
            dialer: Dialer::default(),
            metadata: None,
            arguments: Arguments::default(),
            instance: None,
            assignor: None,
            last_api: "",
            broker: None,
            on_error: None,
        }
    }

    /// Makes [`Self::committed`] fail with UNSTABLE_OFFSET_COMMIT while a transaction's offsets are
    /// pending (KIP-447). An older broker returns the previous offsets instead, so a workload that
    /// fetches offsets during transactions needs [`super::Requirement::FencedOffsets`].
    pub fn requiring_stable(mut self, requires_stable: bool) -> Self {
        self.requires_stable = requires_stable;
        self
    }

    pub fn with_dialer(self, dialer: Dialer) -> Self {
        Self { dialer, ..self }
    }

    /// Calls `listener` with Kafka's names of the API and the code when a request fails with an
    /// error code, and with the coordinator's id unless the request was FindCoordinator.
    pub fn on_error(
        self,
        listener: impl Fn(&str, &str, Option<i32>) + Send + Sync + 'static,
    ) -> Self {
        Self {
            on_error: Some(Box::new(listener)),
            ..self
        }
    }

    /// Commits this text with each offset.
    pub fn with_metadata(self, metadata: String) -> Self {
        Self {
            metadata: Some(metadata.into()),
            ..self
        }
    }

    /// Lets `arguments` choose the fields of its requests that are free.
    pub fn with_arguments(self, arguments: Arguments) -> Self {
        Self {
            assignor: arguments.choose(None, 50, &[Some("range"), Some("uniform")]),
            arguments,
            ..self
        }
    }

    /// Makes its member a static one, if there is an id.
    pub fn with_instance(self, instance: Option<String>) -> Self {
        let instance = instance.map(StrBytes::from_string);
        Self { instance, ..self }
    }

    /// Like [`Coordinator::version`], with the instance id. A static member prefers the versions
    /// from `with_instance` on, which can name it.
    pub(super) async fn version_and_instance<R: Request>(
        &mut self,
        possible: RangeInclusive<i16>,
        usual: i16,
        with_instance: i16,
    ) -> Result<(i16, Option<StrBytes>), GroupError> {
        let least = if self.instance.is_some() {
            with_instance
        } else {
            0
        };
        let preferred = least.max(*possible.start())..=*possible.end();
        let version = self.version::<R>(preferred, usual.max(least)).await?;
        let instance = self.instance.clone().filter(|_| version >= with_instance);
        Ok((version, instance))
    }

    /// Finds the coordinator and connects to it, unless it is connected. After this, a request
    /// that gets no response is known to have been sent.
    pub async fn connect(&mut self) -> Result<(), GroupError> {
        let conn = self.take_connection().await?;
        self.conn = Some(conn);
        Ok(())
    }

    async fn take_connection(&mut self) -> Result<Conn, GroupError> {
        match self.conn.take() {
            Some(conn) => Ok(conn),
            None => self.find().await,
        }
    }

    /// See [`Conn::version_within`].
    pub(super) async fn version<R: Request>(
        &mut self,
        possible: RangeInclusive<i16>,
        usual: i16,
    ) -> Result<i16, GroupError> {
        let conn = self.take_connection().await?;
        let conn = self.conn.insert(conn);
        Ok(conn.version_within::<R>(possible, usual)?)
    }

    /// Fails unless the coordinator has version `oldest` of `R`, or a newer one.
    pub(super) async fn require<R: Request>(&mut self, oldest: i16) -> Result<(), GroupError> {
        let conn = self.take_connection().await?;
        let conn = self.conn.insert(conn);
        if conn.version_of::<R>(i16::MAX)? < oldest {
            return Err(conn.unsupported::<R>(oldest).into());
        }
        Ok(())
    }

    async fn find(&mut self) -> Result<Conn, GroupError> {
        let address = &self.bootstrap[self.turn % self.bootstrap.len()];
        self.turn += 1;
        let mut conn = self.dialer.open(address, self.within).await?;
        // A broker without such a coordinator may report COORDINATOR_NOT_AVAILABLE forever.
        let key = if self.is_of_transactions {
            conn.version_of::<EndTxnRequest>(i16::MAX)?;
            CoordinatorKey::Transactions(&self.group)
        } else {
            conn.version_of::<OffsetFetchRequest>(FETCH_VERSION_MAX)?;
            CoordinatorKey::Group(&self.group)
        };
        let located = locate(&mut conn, key, self.within).await;
        if let Err(RequestError::Refused { what, code, .. }) = &located {
            self.report(what, code, None);
        }
        let located = located?;
        self.broker = located.as_ref().map(|found| found.id);
        match located {
            Some(found) if found.address == *address => Ok(conn),
            Some(found) => Ok(self.dialer.open(&found.address, self.within).await?),
            None => Err(GroupError::NoCoordinator),
        }
    }

    pub(super) async fn request<R: Request>(
        &mut self,
        request: &R,
        versions: RangeInclusive<i16>,
    ) -> Result<R::Response, GroupError> {
        self.request_within(request, versions, self.within).await
    }

    pub(super) async fn request_within<R: Request>(
        &mut self,
        request: &R,
        versions: RangeInclusive<i16>,
        within: Duration,
    ) -> Result<R::Response, GroupError> {
        let mut conn = self.take_connection().await?;
        let version = conn.version_within::<R>(versions.clone(), *versions.end())?;
        let response = conn.request(request, version, within).await?;
        self.conn = Some(conn);
        self.last_api = api_of::<R>();
        Ok(response)
    }

    fn report(&self, api: &str, code: &str, broker: Option<i32>) {
        if let Some(listener) = &self.on_error {
            listener(api, code, broker);
        }
    }

    /// Like [`Coordinator::result_of`], and tells the listener of an error.
    pub(super) fn accepted(&mut self, code: i16) -> Result<(), GroupError> {
        if code != 0 {
            self.report(self.last_api, &name_of(code), self.broker);
        }
        self.result_of(code)
    }

    /// Turns an error code into a result, and forgets a coordinator that has moved.
    pub(super) fn result_of(&mut self, code: i16) -> Result<(), GroupError> {
        let Some(error) = ResponseError::try_from_code(code) else {
            return Ok(());
        };
        if matches!(
            error,
            ResponseError::NotCoordinator | ResponseError::CoordinatorNotAvailable
        ) {
            self.conn = None;
        }
        Err(GroupError::Refused(error))
    }

    /// Like [`Coordinator::accepted`], for the error codes of `count` partitions.
    pub(super) fn all_accepted(
        &mut self,
        mut codes: Vec<i16>,
        count: usize,
    ) -> Result<(), GroupError> {
        if codes.len() != count {
            return Err(GroupError::Lacks("a partition"));
        }
        // This code only says that another partition has an error.
        codes.sort_by_key(|code| *code == ResponseError::OperationNotAttempted.code());
        codes.into_iter().try_for_each(|code| self.accepted(code))
    }
}
