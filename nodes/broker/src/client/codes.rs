//! Classifies Kafka's error codes for a client: whether a request can be retried, whether it
//! definitely had no effect, and whether the leader may have changed.
//!
//! Retriability follows Kafka's own table. A code guarantees that nothing was appended only if
//! every broker path returns it before the append. `NOT_LEADER_OR_FOLLOWER` gives no such
//! guarantee, because a request that is waiting for replication also gets it when leadership is
//! lost.
//!
//! Not covered: group and transaction codes.

use kafka_protocol::ResponseError;

/// The preceding sequence number is missing.
pub(crate) const OUT_OF_ORDER_SEQUENCE: i16 = 45;
/// The batch is already in the log, but too old for the broker to remember its offset.
pub(crate) const DUPLICATE_SEQUENCE: i16 = 46;
/// The log has a batch from a later epoch of this producer.
pub(crate) const INVALID_PRODUCER_EPOCH: i16 = 47;
/// The broker has no state for this producer.
pub(crate) const UNKNOWN_PRODUCER_ID: i16 = 59;
/// The fetch offset is outside the log.
pub(crate) const OFFSET_OUT_OF_RANGE: i16 = 1;
/// The topic already exists.
pub(crate) const TOPIC_ALREADY_EXISTS: i16 = 36;

/// Codes that are always returned before anything is appended.
const NOTHING_APPENDED_CODES: [i16; 17] = [
    2,
    3,
    5,
    10,
    17,
    18,
    19,
    21,
    32,
    35,
    42,
    OUT_OF_ORDER_SEQUENCE,
    UNKNOWN_PRODUCER_ID,
    74,
    75,
    76,
    87,
];

/// Codes which indicate that the leader may have changed.
const STALE_METADATA_CODES: [i16; 9] = [3, 5, 6, 9, 13, 56, 72, 74, 75];

/// Whether the same request may succeed later.
pub(crate) fn is_retriable(code: i16) -> bool {
    ResponseError::try_from_code(code).is_some_and(|e| e.is_retriable())
}

/// Returns whether `code` guarantees that this attempt appended nothing to the log.
pub(crate) fn proves_nothing_appended(code: i16) -> bool {
    NOTHING_APPENDED_CODES.contains(&code)
}

/// Returns whether `code` indicates that the cached leader may be stale.
pub(crate) fn indicates_stale_metadata(code: i16) -> bool {
    STALE_METADATA_CODES.contains(&code)
}

/// Returns whether an idempotent producer cannot continue with its current id and epoch.
pub(crate) fn invalidates_producer_epoch(code: i16) -> bool {
    [OUT_OF_ORDER_SEQUENCE, INVALID_PRODUCER_EPOCH, UNKNOWN_PRODUCER_ID, 90].contains(&code)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ambiguous_and_retriable_codes_are_classified() {
        for code in [6, 7, 20, 56, -1] {
            assert!(!proves_nothing_appended(code), "{code}");
        }
        for code in [6, 7, 19, 20, 3, 5, 56] {
            assert!(is_retriable(code), "{code}");
        }
        for code in [-1, 10, OUT_OF_ORDER_SEQUENCE, INVALID_PRODUCER_EPOCH, 0] {
            assert!(!is_retriable(code), "{code}");
        }
    }
}
