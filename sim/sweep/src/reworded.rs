//! Recovers the earlier wording of a violation, to match files in the format known 1, which identify
//! a failure by the start of its text. Later formats use codes, so no rule is ever added.

/// Returns the text that earlier versions printed for this violation of `check`.
pub(super) fn legacy_violation_text(check: &str, text: &str) -> String {
    let rules = REWORDED_VIOLATIONS.iter().filter(|(name, ..)| name.is_empty() || *name == check);
    rules.fold(text.to_string(), |text, (_, current, former)| {
        reword_by_template(&text, current, former).unwrap_or(text)
    })
}

/// Replaces the first match of the template `current` in `text` with the template `former`. The
/// text that each `{}` stands for is kept. Returns `None` if the template does not match.
fn reword_by_template(text: &str, current: &str, former: &str) -> Option<String> {
    let last = current.matches("{}").count();
    let mut out = String::new();
    let mut rest = text;
    for (i, (literal, replacement)) in current.split("{}").zip(former.split("{}")).enumerate() {
        // A placeholder at the end of the template extends to the end of the text.
        let is_open_end = i == last && literal.is_empty();
        let (argument, after) = if is_open_end { (rest, "") } else { rest.split_once(literal)? };
        out.push_str(argument);
        out.push_str(replacement);
        rest = after;
    }
    Some(out + rest)
}

/// The check (empty for any), the current template, and the template of the last release. Within a
/// check, longer templates come first, because they may contain the shorter ones.
#[rustfmt::skip]
const REWORDED_VIOLATIONS: &[(&str, &str, &str)] = &[
    ("", "of wall time (--seed-timeout)", "of wall time"),
    ("", "out of memory (--memory)", "more memory than the sweep's --memory"),
    ("", "worker died (exit status unknown)", "worker died (in some way)"),
    ("", "the transaction read {}, which contradicts its own earlier operations", "it read {}, against its own earlier steps"),
    ("", "the transaction read {}, an intermediate state of another transaction", "it read {}, amid the appends of another"),
    ("", "{} values were never dequeued, and only {} dequeues were indeterminate", "{} values were never taken, and {} dequeues had no answer"),
    ("", "key {}: the transaction read {}, which contradicts its own operations", "key {}: it read {}, against its own other steps"),
    ("", "stale read: {} was added before this read but is missing from it", "{} was there before this read, which does not have it"),
    ("", "key {}: this transaction and op {} both read {} and both updated it", "key {}: both it and op {} read {}, and both changed it"),
    ("", "no linearization exists once this operation is included", "before it everything can be explained, with it nothing can"),
    ("", "{} was still in the queue when the queue was found empty", "{} was in the queue, and it was found empty"),
    ("", "a fault triggers itself and fires in an endless loop", "a fault that waits for its own act strikes for ever"),
    ("", "{} was polled at {}@{} but never sent to that partition", "{} was polled at {}@{}, and nobody sent it there"),
    ("", "{} was assigned {}@{} after the same client's send at {}@{}", "{} came to {}@{}, after {}@{}"),
    ("", "{} was in the set but is missing from the last read{}", "{} was there, and the last read does not have it{}"),
    ("", "but not the preceding append of the same writer", "without what its transaction appended before"),
    ("", "{} was dequeued more often than it was enqueued", "{} was taken more often than enqueued"),
    ("", "{} at {}@{} was acknowledged, but polls skipped it", "{} at {}@{} was acknowledged, passed over and never polled"),
    ("", "{}@{} was polled before {} was sent and assigned {}@{}", "{}@{} was polled before {} was sent, which came to {}@{}"),
    ("", "the lock was held for the entire operation", "the lock was held all the while"),
    ("", "the lock was free for the entire operation", "the lock was free all the while"),
    ("", "the transaction read {} before appending it", "it read {} before it appended that"),
    ("", "{} was dequeued but had not been enqueued", "{} was taken and not enqueued"),
    ("", "a garbage collection that it requested", "the collection it asked for"),
    ("", "polls jumped from {}@{} to @{}, skipping @{}", "from {}@{} to @{}, without @{}"),
    ("", "the transaction read {}, but op {} read {}", "it read {}, and op {} read {}"),
    ("", "{} was dequeued while {} was ahead of it", "{} was taken while {} was before it"),
    ("", "which a failed transaction appended", "of a transaction that failed"),
    ("", "which a failed transaction wrote", "of a transaction that failed"),
    ("", "which its writer later overwrote", "which its transaction wrote over"),
    ("", "read returned {}; expected {} to {}", "{} was read; possible was {} to {}"),
    ("", "key {}: the transaction read {}, {}", "key {}: it read {}, {}"),
    ("", "{}@{} is {}; operation {} observed {}", "{}@{} is {}; to {} it was {}"),
    ("", "{} was read but never added", "{} was read and not added"),
    ("", "{} appears at both {}@{} and {}@{}", "{} stands at {}@{} and at {}@{}"),
    ("", "which was never appended", "which nobody appended"),
    ("", "the transaction read {}, {}", "it read {}, {}"),
    ("", "all tasks are blocked: {}", "nothing is to come: {}"),
    ("", "reads still fail after all faults were healed", "the service does not answer reads though all is healed"),
    ("", "memory allocation of {} bytes failed", "{} bytes do not fit"),
    ("", "cannot be checked", "cannot be judged"),
    ("", "an incoming connection", "somebody to connect"),
    ("", "after final fault: {}", "after the blackout: {}"),
    ("", "expected one of: {}", "possible were: {}"),
    ("", "before writing it", "before it wrote that"),
    ("", "a message from {}", "a frame from {}"),
    ("", "a stop request", "being asked to stop"),
    ("", " (and {} more)", ", nor {} more"),
    ("", "expected: {}", "possible was: {}"),
    ("", "a timer", "its alarm"),
    ("acked_durable", "{} reads as {} in version {}, but that value was acknowledged as version {}", "{} reads as {} in version {}, and it was acknowledged as version {}"),
    ("acked_durable", "{} reads as {}, but that write had failed or was never requested", "{} reads as {}, which had failed or was never asked for"),
    ("acked_durable", "the value {} and {} were both acknowledged", "the value of client 0, op {} and {} were both acknowledged"),
    ("acked_durable", "and the value {} were both acknowledged", "and the value of client 0, op {} were both acknowledged"),
    ("acked_durable", "acknowledged without a version", "acknowledged as version 0"),
    ("acked_durable", "reads as the value {}", "reads as the value of client 0, op {}"),
    ("acked_durable", "in which the value {}", "in which the value of client 0, op {}"),
    ("acked_never_lost", "record {} of client {} was read back, but had been reported as failed", "record {} of client {} is there, and it was told that it failed"),
    ("acked_never_lost", "record {} of client {} was read back, but was never sent", "record {} of client {} is there, and nobody sent it"),
    ("command_succeeds", "a client failed after all faults were healed; `{}` fails on {} {}", "a client fails though all is healed; `{}` fails on {} {}"),
    ("commit_monotonic", "{} and {} committed different entries at index {}{}, with terms {} and {}", "{} and {} know different entries committed at {}{}, of terms {} and {}"),
    ("commits_never_lost", "group {} committed offset {} of {}, but a later offset fetch returned {}", "{} has committed {} of {}, and is told that it has come to {}"),
    ("commits_never_lost", "group {} committed offset {} of {}, but the offset cannot be fetched", "{} has committed {} of {}, and nobody says how far it has come"),
    ("config_agreed", "{} uses a configuration{} at index {} that cannot follow the previous one", "{} goes by a configuration{} from {} on that nothing leads to"),
    ("config_agreed", "{} uses the configuration{} at index {}, but the commit index is only {}", "{} goes by the configuration{} of entry {}, and only {} is committed"),
    ("config_agreed", "{} and {} use different configurations{} from index {} on", "{} and {} go by different configurations{} from {} on"),
    ("consumer_below_high_watermark", "{} set the high watermark of {} to {}, but in-sync replica n{} is durable only before offset {}", "{} shows {} before {}, and n{}, in sync, has it durable before {} only"),
    ("consumer_below_high_watermark", "{} reported high watermark {} for {} to a consumer, but has only reached {}", "{} names {} as the high watermark of {}, and it came to {}"),
    ("consumer_below_high_watermark", "{} served {} to a consumer through offset {}, but its high watermark is {}", "{} serves a consumer {} up to {}, and its high watermark is {}"),
    ("converged", "the configuration is still joint", "a joint configuration is to be left"),
    ("converged", "the logs{} have not converged: {}", "equal logs{}: {}"),
    ("converged", "{} and {} differ at index {}", "{} and {} differ at {}"),
    ("converged", "{} has not recovered", "{} is not back"),
    ("deleted_stays_deleted", "reopened its log at start offset {}, but had deleted records before {}", "begins at {} again, and not at {}"),
    ("deleted_stays_deleted", "deleted records before offset {}, but the high watermark is only {}", "deletes up to {}, visible up to {}"),
    ("epoch_monotonic", "it had already been leader in epoch {}", "it led in epoch {}"),
    ("epoch_monotonic", "its log already contains epoch {}", "its log has epoch {}"),
    ("epoch_monotonic", "{} had already started that epoch", "{} began that before"),
    ("epoch_monotonic", "it had already seen epoch {}", "it knew of epoch {}"),
    ("epoch_monotonic", "{} {} {} in epoch {}, but {}", "{} {} {} in epoch {}, and {}"),
    ("epoch_monotonic", "stops leading", "leads no more in"),
    ("epoch_monotonic", "truncates", "cuts"),
    ("epoch_monotonic", "is a follower of", "follows in"),
    ("exactly_once", "although the session's operations up to {} were applied by index {}", "though the session's operations up to {} were done by {}"),
    ("exactly_once", "which {} had already applied at index {}", "which {} had done at index {}"),
    ("exactly_once", "{} applied op {} of session {} at index {}, {}", "{} did op {} of session {} at index {}, {}"),
    ("goodput_back", "goodput did not return to {} of its rate before the first fault ({} acknowledgements per second): the last {} ms of the recovery had {} per second", "{} of the goodput before the first fault, {} acknowledgements per second: the last {} ms of the recovery had {}"),
    ("group_settles", "client {} is still waiting for its assignment", "client {} waits for its part"),
    ("group_settles", "group {} did not stabilise: {} has no owner", "{} to come to rest: nobody reads {}"),
    ("group_settles", "group {} did not stabilise: {}", "{} to come to rest: {}"),
    ("high_watermark_monotonic", "{} exposed an out-of-order high watermark for {}: {} in epoch {}; {}", "{} shows {} up to {} in epoch {}; {}"),
    ("idempotent_once", "are out of order: record {} is at offset {}, record {} at offset {}", "is there in another order: record {} at {}, record {} at {}"),
    ("idempotent_once", "contain a duplicate: record {} is at offsets {} and {}", "is there twice: record {} at {} and at {}"),
    ("idempotent_once", "{} assigned producer id {} a second time", "{} gives producer id {} out again"),
    ("idempotent_once", "{}: the records of client {} {}", "{}: what client {} sent {}"),
    ("in_flight_allowed", "{} rows are in flight; the limit is {}", "{} rows are on their way; {} may"),
    ("in_flight_bounded", "{} bytes are queued in {} for n{}; the limit is {}", "{} bytes wait in {} for n{}; {} may"),
    ("index_consistent", "{}: {} index entries or rows are inconsistent among the {} rows of partition {}; entries are missing or extra, or rows differ from what was sent", "{}: {} entries of indices are missing or too many for the {} rows of partition {}, or rows are not as they were sent"),
    ("isr_rules", "added n{} to the ISR although it is durable only before offset {}; the high watermark had reached {}", "lets n{} in, whose log is durable before {}; {} was shown"),
    ("isr_rules", "acknowledged offset {}, but in-sync replica n{} is durable only before offset {}", "acknowledges {}, and n{}, in sync, has it durable before {} only"),
    ("isr_rules", "added n{} to the ISR with a known log end of only {}; the high watermark is {}", "lets n{} in, whose log ends at {} as far as it knows; its high watermark is {}"),
    ("isr_rules", "acknowledged offset {} with an ISR of size {}; min.insync.replicas is {}", "acknowledges {} with {} in sync; {} have to be"),
    ("isr_rules", "became leader but was not in the previous ISR; that ISR was {}", "leads and was not in sync; {} were"),
    ("isr_rules", "became leader but is not in its own ISR; the ISR is {}", "leads and is not in sync; {} are"),
    ("kernel", "cannot load snapshot {}: {}", "{} does not serve: {}"),
    ("kernel", "cannot recover the log of group", "the log of group"),
    ("kernel", "record header checksum mismatch", "a header's checksum is wrong"),
    ("kernel", "the header is truncated", "its header is cut short"),
    ("leader_append_only", "{}, leader of term {}{} with last index {}, wrote entries {} to {}", "{} leads term {}{} with a log to {} and writes {} to {}"),
    ("leader_append_only", "{}, leader of term {}{}, installed a snapshot at index {}", "{} leads term {}{} and installs snapshot {}"),
    ("leader_completeness", "has an entry that differs from", "holds another entry than"),
    ("leader_completeness", "has last index {} and lacks", "has a log to {} and lacks"),
    ("leader_within", "no leader within {}; the election took {} ms", "a leader within {}; it took {} ms"),
    ("leader_within", "no leader; {}{}", "a leader; {}{}"),
    ("lease_exclusive", "{} {}{} at {} ms, but the lease of {} (term {}) is valid until {} ms, {} ms later", "{} {}{} at {} ms, but the lease of {} (term {}) runs until {} ms, {} ms longer"),
    ("lease_exclusive", "that had expired at {} ms, {} ms earlier", "that had ended at {} ms, {} ms before"),
    ("lease_exclusive", "{} served {} reads{} at {} ms under a lease {}", "{} admitted {} reads{} at {} ms under a lease {}"),
    ("lease_failures_explained", "{} lease updates failed, but stalls account for {} to {} failures; the longest stall took {} ms", "{} updates of leases failed, but those that were done took {} to {} looks; the longest stall {} ms"),
    ("linearizable", "the history of {} is not linearizable", "no order explains the answers for {}"),
    ("littles_law", "{} records were in flight on average, but rate times latency is {}", "{} records were on their way on average, and rate times latency is {}"),
    ("log_matching", "the logs of {} and {} differ up to index {}, although both entries have term {}{}", "the logs of {} and {} differ up to {}, term {}{}"),
    ("no_ack_after_epoch_end", "acknowledged offset {} in epoch {}, but a later leader lacks it; {} began epoch {} with a log that ends at {}", "acknowledges {} in epoch {}; {} began epoch {} with a log that ends at {}"),
    ("no_ack_after_epoch_end", "acknowledged offset {} in epoch {}, in which it is not the leader", "acknowledges {} in epoch {}, in which it does not lead"),
    ("no_needless_election", "{} started an election, although for {} ms no node had been down or paused and no link partitioned", "{} stood for election, though for {} ms no node had been down or paused and no link cut"),
    ("none_skipped", "group {} committed offset {} of {}, but no member has processed offset {}", "{} commits {} of {}, and nobody has done with {}"),
    ("offsets_unique_and_gapless", "assigned offsets {}..={} a second time in epoch {}", "gives {}..={} again in epoch {}"),
    ("offsets_unique_and_gapless", "offset {} holds {}; it previously held {}", "offset {} is that of {}; it was that of {}"),
    ("old_generation_fenced", "a member of generation {} of group {} committed offset {} of {}, although generation {} had begun before it sent the commit", "a member of generation {} of {} has committed {} of {}, though generation {} had begun before it asked"),
    ("one_owner_per_generation", "member {} was assigned {} in generation {} of group {}, but {} already owns it", "{} is given {} in generation {} of {}, and {} has it"),
    ("read_fresh", "found {}, though version {} had been {} before the read began", "found {}, though version {} had been {} before it was asked for"),
    ("read_fresh", "seen as deleted by a read", "known to a read that found it gone"),
    ("recoverable_or_refuse", "its term is {}, but it voted or acknowledged entries in term {}", "it is in term {}, and it promised in term {}"),
    ("recoverable_or_refuse", "{}{} started from a damaged disk as if it were intact: {}", "{}{} started from a damaged disk as if it were whole: {}"),
    ("recoverable_or_refuse", "its log ends at {}, but it acknowledged {}", "its log ends at {}, and it acknowledged {}"),
    ("replaced_stays_gone", "{} recovered entry {} of term {}, although entries from {} on were overwritten in term {}{}", "{} boots with a log to {} of term {}, which it had given up from {} on in term {}{}"),
    ("replicas_equal_below_high_watermark", "differs from the committed log below high watermark {}; {}", "shows what is before {}; {}"),
    ("replicas_equal_below_high_watermark", "truncated committed records from offset {} in epoch {}; {}", "cuts off what is from {} on, found in epoch {}; {}"),
    ("state_machine_safety", "{}{} applied entries {} to {}, but its last applied index was {}", "{}{} applied {} to {} upon {}"),
    ("state_machine_safety", "{} and {}{} applied {} (up to index {})", "{} and {}{} applied {} (to {})"),
    ("table_loaded", "the table was not loaded completely: {} rows were acknowledged{}", "a table to be loaded: {} rows are there{}"),
    ("unavailable_once", "{} warned again that all peers of group {} are unavailable", "{} says again that no peer of group {} answers"),
    ("wal_bounded", "the log files of {} take {} bytes, {} more than the limit of {}", "the log files of {} take {} bytes, {} more than the {} that they may"),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::signature::violation_signature;

    #[test]
    fn every_template_maps_back_to_its_former_kind() {
        for (check, current, former) in REWORDED_VIOLATIONS {
            let text = legacy_violation_text(check, &current.replace("{}", "7"));
            assert_eq!(
                violation_signature(&text),
                violation_signature(&former.replace("{}", "7")),
                "{check}: {current}"
            );
        }
    }

    /// Each pair is what this build and the last release print for the same injected bug.
    #[test]
    fn real_violations_map_back_to_the_released_text() {
        let cases = [
            (
                "kernel",
                "no result after 1s of wall time (--seed-timeout), twice",
                "no result after 1s of wall time, twice",
            ),
            (
                "kernel",
                "worker died (signal 6: SIGABRT): out of memory (--memory), twice",
                "worker died (signal 6: SIGABRT): more memory than the sweep's --memory, twice",
            ),
            (
                "acked_durable",
                "k reads as the value 2 in version 5, in which the value 1 was acknowledged",
                "k reads as the value of client 0, op 2 in version 5, in which the value of client 0, op 1 was acknowledged",
            ),
            (
                "acked_durable",
                "the value 1 and the value 2 were both acknowledged as version 5 of k",
                "the value of client 0, op 1 and the value of client 0, op 2 were both acknowledged as version 5 of k",
            ),
            (
                "group_settles",
                "group readers did not stabilise: orders-3 has no owner",
                "readers to come to rest: nobody reads orders-3",
            ),
            (
                "kernel",
                "n1 gave up: cannot load snapshot snap/1-152: the header is truncated",
                "n1 gave up: snap/1-152 does not serve: its header is cut short",
            ),
            (
                "kernel",
                "n4 gave up: cannot recover the log of group 1: the log begins at 65",
                "n4 gave up: the log of group 1: the log begins at 65",
            ),
            (
                "kernel",
                "n3 gave up: wal/00000009 is damaged at byte 25366: record header checksum mismatch",
                "n3 gave up: wal/00000009 is damaged at byte 25366: a header's checksum is wrong",
            ),
        ];
        for (check, current, released) in cases {
            assert_eq!(legacy_violation_text(check, current), released);
        }
    }

    #[test]
    fn nested_templates_are_both_restored() {
        let text =
            "t/0: the records of client 2 contain a duplicate: record 5 is at offsets 8 and 9";
        let former = "t/0: what client 2 sent is there twice: record 5 at 8 and at 9";
        assert_eq!(legacy_violation_text("idempotent_once", text), former);
        assert_eq!(legacy_violation_text("another_check", text), text);
    }
}
