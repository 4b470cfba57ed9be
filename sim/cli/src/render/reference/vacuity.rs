//! When each built-in workload, check and fault target makes a run vacuous.

use super::entry::Part;

const RULES: &[(&[&str], &str)] = &[
    (
        &["kv_write", "kv_mixed", "kafka_admin"],
        "no operation succeeded, and no fault had an effect",
    ),
    (
        &["kafka_async", "kafka_sync", "kafka_worker_pool"],
        "no record was acknowledged, and either no fault had an effect or `replicas` exceeds \
         `cluster.hosts`",
    ),
    (
        &["kafka_consumer", "kafka_group"],
        "no record was read, and either no fault had an effect or no workload writes to the topic",
    ),
    (
        &["operate", "reconfigure"],
        "no request took effect, unless a fault had an effect and a request got no response",
    ),
    (&["data_streamer"], "no batch was acknowledged"),
    (&["await_leader"], "there were too few `deaths`, or no election"),
    (
        &["acked_never_lost", "commits_never_lost", "rows_readable"],
        "no client tried to read back an acknowledged item",
    ),
    (&["exactly_once"], "there was no write"),
    (&["idempotent_once"], "there was no idempotent record"),
    (&["index_consistent"], "there was no scan"),
    (&["littles_law"], "no record was completed"),
    (
        &["acked_durable", "linearizable", "consistent"],
        "the clients of a program had no write acknowledged, or read none",
    ),
    (&["promises_survive_restart"], "there was no restart"),
    (&["changes_take_effect"], "no membership change succeeded"),
    (&["deleted_topics_removed"], "no topic was deleted"),
    (&["leader"], "no node was ever the leader"),
    (&["goodput_back", "group_settles"], "the load does not continue into `recovery`"),
    (
        &["requests_succeed"],
        "the steady state has no request, unless a node stays down with a damaged disk",
    ),
    (
        &["consumers_keep_up"],
        "the steady state has no consumed record, unless a node stays down with a damaged disk",
    ),
    (
        &["groups_stable"],
        "the steady state has no undisturbed group, unless a node stays down with a damaged disk",
    ),
];

pub(super) fn rule_of(name: &str) -> Option<Part> {
    let (_, rule) = RULES.iter().find(|(names, _)| names.contains(&name))?;
    Some(Part::Fact("Vacuous if", rule.to_string()))
}
