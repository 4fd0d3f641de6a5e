//! All randomness of a run derives from one seed. Each purpose has its own stream, so that adding
//! or removing one never changes what another draws.

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng as _;

/// The purpose of a random stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u64)]
pub enum Use {
    /// Batches of one producer; numbered by the producer.
    Batches = 1 << 32,
    /// The id that distinguishes this run's messages from another's.
    Identity = 2 << 32,
    /// The simulated world: network, disks, brokers.
    World = 3 << 32,
    /// Which transactions of one producer are aborted on purpose; numbered by the producer.
    Aborts = 5 << 32,
    /// Which partition is hot.
    Hot = 4 << 32,
    /// When and how strongly the proxy applies oddities.
    Odd = 6 << 32,
    /// When a simulated member leaves its group or pauses; numbered by the member.
    Whims = 7 << 32,
}

/// The generator for stream `number` of a purpose.
pub fn stream(seed: u64, purpose: Use, number: u32) -> ChaCha8Rng {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    rng.set_stream(purpose as u64 | u64::from(number));
    rng
}

/// The generator for stream `number` of a drawn plan.
pub fn plan_stream(seed: u64, number: u32) -> ChaCha8Rng {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    rng.set_stream(8 << 32 | u64::from(number));
    rng
}

/// The finalizer of SplitMix64, for draws that must be a function of a number.
pub fn mix(number: u64) -> u64 {
    let number = (number ^ number >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    let number = (number ^ number >> 27).wrapping_mul(0x94D0_49BB_1331_11EB);
    number ^ number >> 31
}

/// The generator of a workload's activity, by the name of its flag.
pub fn activity_stream(seed: u64, flag: &str) -> ChaCha8Rng {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    rng.set_stream(9 << 32 | u64::from(crc32c::crc32c(flag.as_bytes())));
    rng
}

/// A seed from the clock, short enough to type, for a run that was given none.
pub fn fresh() -> u64 {
    let now = std::time::SystemTime::now()
        .duration_since(std::time::UNIX_EPOCH)
        .unwrap_or_default();
    let mixed = (now.as_nanos() as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    mixed >> 44
}

#[cfg(test)]
mod tests {
    use rand::Rng as _;

    use super::*;

    #[test]
    fn streams_repeat_and_differ() {
        let draw = |seed, purpose, number| -> u64 { stream(seed, purpose, number).random() };
        assert_eq!(draw(1, Use::Batches, 0), draw(1, Use::Batches, 0));
        assert_ne!(draw(1, Use::Batches, 0), draw(1, Use::Batches, 1));
        assert_ne!(draw(1, Use::Batches, 0), draw(2, Use::Batches, 0));
        assert_ne!(draw(1, Use::Batches, 0), draw(1, Use::Identity, 0));
    }
}
