//! The excuses for responses from outdated state.

use super::Definition;

pub(super) const DEPOSED_LEADER: Definition = Definition {
    name: "deposed-leader",
    is_harmful: false,
    what: "A high watermark, last stable offset or log start offset is too low, or a read has \
           deleted records.",
    only_if: "The response came from a follower, or from a leader that may already have been \
              deposed. That is the case if [an election](#elections) may have begun before the \
              request, and no later response of the same leader covered the offset. A leader \
              that serves deleted records is excused if the election may have begun before the \
              deletion was acknowledged, and that leader's high watermark never rose again.",
    refuted_if: "The response excludes a record that was acknowledged or read before the election \
                 began, and the broker has not restarted since. Or the successor had been seen, \
                 and the cluster had then been free of faults for the recovery limit. Until then, \
                 one election explains any number of the old leader's responses.",
    source: "KIP-320",
    because: "the broker may no longer have been the leader",
    events: &["{} was its response", "{} showed a later leader"],
    inside: "hard-cases/stale-from-a-deposed-leader",
    outside: "hard-cases/stale-watermark-of-the-only-broker",
};

pub(super) const METADATA_REPLAY: Definition = Definition {
    name: "metadata-replay",
    is_harmful: false,
    what: "A broker reports an older leader epoch.",
    only_if: "The broker has restarted since it reported the newer epoch, so it may still be \
              replaying the metadata log. The excuse ends once the cluster has been free of \
              faults for the recovery limit.",
    refuted_if: "The broker had already been [stopped](#outages) when it was asked for the newer \
                 epoch, so its new process knew that epoch. One restart therefore explains only \
                 responses that are older than those of the previous process.",
    source: "KIP-320",
    because: "the broker may still have been replaying the metadata",
    events: &["{} restarted it"],
    inside: "hard-cases/epoch-stop",
    outside: "hard-cases/epoch-forgotten-for-good",
};
