//! Redirects the request faults of a drawn schedule to chosen types of request.

use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::draw::Deck;
use crate::fault::{Action, FaultKind, Target};
use crate::schedule::Schedule;
use crate::wire::{InjectedError, Request, WireFault};

impl FaultKind {
    /// Whether a fault of this kind can be aimed at this type of request.
    pub fn can_affect(self, request: Request) -> bool {
        match self {
            Self::DropResponse
            | Self::DelayResponse
            | Self::DuplicateRequest
            | Self::DelayRequest => true,
            Self::ErrorCode => request.can_fail_with(InjectedError::NotLeader),
            _ => false,
        }
    }
}

impl Schedule {
    /// Makes its request faults affect these types of request, which take turns. Times and all
    /// other faults stay as they are, and so does a fault that can affect none of them.
    pub fn aim_at(&mut self, requests: &[Request]) {
        // A stream of its own leaves the other draws of the seed unchanged.
        let mut rng = ChaCha8Rng::seed_from_u64(self.seed);
        rng.set_stream(1);
        let mut deck = Deck::new(requests.to_vec());
        for fault in &mut self.faults {
            let kind = fault.action.kind();
            if !requests.iter().any(|request| kind.can_affect(*request)) {
                continue;
            }
            let mut cards = std::iter::from_fn(|| deck.draw(&mut rng));
            let request = cards.find(|request| kind.can_affect(*request));
            let request = request.expect("the deck has a request that fits");
            fault.action.aim_at(request, &mut rng);
        }
    }
}

impl Action {
    /// Makes a drawn request fault affect this type of request, if its kind can.
    pub fn aim_at(&mut self, request: Request, rng: &mut impl Rng) {
        if let Self::Wire { target, wire } = self
            && wire.fault_kind().can_affect(request)
        {
            *wire = aimed(*wire, request, rng);
            *target = receiver(request, *wire, target.take());
        }
    }
}

/// Only records go to every leader. Anything else may go to any broker, such as the coordinator of
/// one producer, so all brokers get the fault.
fn receiver(request: Request, fault: WireFault, drawn: Option<Target>) -> Option<Target> {
    let drawn = drawn.filter(|_| matches!(request, Request::Produce | Request::Fetch))?;
    match fault {
        // No other broker gets requests for that partition.
        WireFault::ErrorCode {
            partition: Some(partition),
            ..
        } => Some(Target::Leader { partition }),
        _ => Some(drawn),
    }
}

/// The errors that Kafka returns for this request, each with the only partition that is to get it.
fn errors(request: Request, drawn_partition: Option<u32>) -> Vec<(InjectedError, Option<u32>)> {
    use InjectedError::{NotLeader, TimedOut, TooFewReplicas};
    let partition =
        drawn_partition.filter(|_| matches!(request, Request::Produce | Request::Fetch));
    let mut errors = Vec::new();
    for error in [NotLeader, TimedOut, TooFewReplicas] {
        if request.can_fail_with(error) {
            errors.push((error, partition));
        }
    }
    // A fetch has only one error, so its second choice fails a single partition. The other faults
    // of a hunt's seed depend on there being two choices.
    if matches!(request, Request::Fetch | Request::ReplicaFetch) {
        errors.push((NotLeader, Some(partition.unwrap_or(0))));
    }
    errors
}

fn aimed(drawn: WireFault, request: Request, rng: &mut impl Rng) -> WireFault {
    let (_, percent) = drawn.share().expect("it affects one type of request");
    // The drawn percentages suit the many Produce and Fetch requests of clients.
    let percent = match request {
        Request::Produce | Request::Fetch => percent,
        Request::ReplicaFetch
        | Request::EndTxn
        | Request::AddPartitionsToTxn
        | Request::OffsetCommit
        | Request::ListOffsets
        | Request::WriteTxnMarkers => percent.max(rng.random_range(15..=40)),
        _ => rng.random_range(50..=80),
    };
    let mut aimed = drawn;
    if let Some((own_request, own_percent)) = aimed.share_mut() {
        (*own_request, *own_percent) = (request, percent);
    }
    match &mut aimed {
        // Long enough for the sender to reconnect and retry first.
        WireFault::DelayRequest { delay_ms, .. } => *delay_ms = rng.random_range(400..=1_500),
        WireFault::ErrorCode {
            partition, error, ..
        } => {
            let errors = errors(request, *partition);
            (*error, *partition) = errors[rng.random_range(0..errors.len())];
        }
        _ => {}
    }
    aimed
}
