//! The description of each metric, for `explain`, in the order of the modules that collect them.
//!
//! A name ends with the metric's unit or statistic. Bytes and times are the maximum over all nodes
//! if the name ends in `max`, and cover the whole cluster otherwise. A test compares this list with
//! the metrics that runs produce.

/// Turns each (name, unit, text) into (name, description), because a registry has no place for the
/// unit. Units are spelled as in JSON.
macro_rules! with_units {
    ($(($name:literal, $unit:literal, $text:literal $(,)?)),* $(,)?) => {
        &[$(($name, concat!($text, " Unit: ", $unit, "."))),*]
    };
}

/// The name and description of every metric.
pub(crate) const METRIC_DESCRIPTIONS: &[(&str, &str)] = with_units![
    (
        "elections",
        "count",
        "Terms in which some node became a candidate. A pre-vote does not start a term."
    ),
    (
        "reelections",
        "count",
        "Elections after the first leader was elected, regardless of cause or winner."
    ),
    (
        "needless_elections",
        "count",
        "Elections after the first leader that no failure caused: for the preceding second, no \
         node was down or paused and no link between nodes was partitioned, and the previous \
         leader was not lost to such a failure. Slow disks, slow links, blocked threads and GC \
         pauses do not count as failures.",
    ),
    ("leader_changes", "count", "How often a node other than the previous leader became leader."),
    (
        "no_leader_total",
        "ms",
        "Total time without a leader, from the first leader's election to the end of the settle \
         phase. A leader counts only while it is running and can reach a majority that has not \
         seen a later term, so a partitioned leader does not count. A leader with a blocked \
         thread, a stalled disk or a GC pause still counts; no_ack_max shows the effect of those \
         on clients.",
    ),
    ("no_leader_max", "ms", "The longest period without a leader; see no_leader_total."),
    (
        "write_p50",
        "ms",
        "The median latency of acknowledged writes, from request to acknowledgement, including \
         retries.",
    ),
    ("write_p99", "ms", "The 99th percentile latency of acknowledged writes; see write_p50."),
    ("write_max", "ms", "The highest latency of an acknowledged write; see write_p50."),
    ("write_mean", "ms", "The mean latency of all acknowledged writes; see write_p50."),
    ("read_p50", "ms", "The median latency of reads (get, range) that got a response."),
    ("read_p99", "ms", "The 99th percentile latency of reads that got a response."),
    (
        "write_q1_mean",
        "ms",
        "The mean latency of the first quarter of acknowledged writes, in order of \
         acknowledgement. Absent with fewer than four writes.",
    ),
    ("write_q2_mean", "ms", "The mean latency of the second quarter of writes; see write_q1_mean."),
    ("write_q3_mean", "ms", "The mean latency of the third quarter of writes; see write_q1_mean."),
    ("write_q4_mean", "ms", "The mean latency of the last quarter of writes; see write_q1_mean."),
    (
        "write_slowdown",
        "ratio",
        "How much writes slow down during the load phase: write_q4_mean divided by \
         write_q1_mean. 1.00 means no slowdown.",
    ),
    (
        "goodput_calm",
        "1/s",
        "Acknowledgements per second from the start of the load phase to the first fault. \
         Present only in runs with the `goodput_back` check.",
    ),
    (
        "goodput_end",
        "1/s",
        "Acknowledgements per second in the second half of the recovery; see goodput_calm.",
    ),
    ("goodput_ratio", "ratio", "goodput_end divided by goodput_calm."),
    (
        "catch_up_max",
        "ms",
        "The longest time from the end of a fault until every member of a Raft group had applied \
         what was committed by then, or until the next fault. Time under any fault does not count. \
         Present only in runs with the `converged` check.",
    ),
    (
        "isr_rejoin_max",
        "ms",
        "The longest time for which the ISR of a partition lacked a replica that later rejoined it. \
         Time under any fault does not count. Present only in runs with the `fully_replicated` check.",
    ),
    (
        "consumer_lag_p50",
        "ms",
        "The median time from a leader's append of a batch until a consumer processed it, in the \
         steady state. Present only in runs with the `consumers_keep_up` check.",
    ),
    ("consumer_lag_p99", "ms", "The 99th percentile of the time that consumer_lag_p50 measures."),
    (
        "generations",
        "count",
        "How often a consumer group started a new generation with different members."
    ),
    ("records_consumed", "count", "Records that consumer groups processed, including duplicates."),
    (
        "records_doubled",
        "count",
        "Records that a consumer group processed more than once, because a member left before \
         committing their offsets.",
    ),
    (
        "commits_refused",
        "count",
        "Offset commits that were rejected or got no response. Other members read those records \
         again.",
    ),
    ("throughput", "1/s", "Acknowledged operations per second of the load phase."),
    (
        "request_rate",
        "1/s",
        "Operations that finished, successfully or not, per second of the load phase. This is \
         the rate that a load generator reports.",
    ),
    ("acks", "count", "Operations that were acknowledged to clients."),
    ("failures", "count", "Operations that were reported to the client as definitely failed."),
    ("unknowns", "count", "Operations whose outcome is unknown to the client."),
    (
        "unfinished",
        "count",
        "Operations that were still in flight when the load ended. Every operation counts in exactly one of \
         acks, failures, unknowns and unfinished.",
    ),
    ("writes_failed", "count", "Writes that failed or whose outcome is unknown to the client."),
    (
        "calm_write_p50",
        "ms",
        "The median latency of the writes in calm parts of the load. After a fault, a restart or a \
         transfer of leadership, the load is calm again when as much time as the fault lasted and \
         another 2 s have passed, and an operation has succeeded. Few seeds of a default storm \
         have such a part; `--calm` gives all of them one."
    ),
    ("calm_write_p99", "ms", "The 99th percentile of the latency that `calm_write_p50` measures."),
    ("calm_write_max", "ms", "The maximum of the latency that `calm_write_p50` measures."),
    (
        "calm_read_p50",
        "ms",
        "The median latency of the reads in calm parts of the load; see `calm_write_p50`."
    ),
    ("calm_read_p99", "ms", "The 99th percentile of the latency that `calm_read_p50` measures."),
    (
        "calm_timeouts",
        "count",
        "Operations in calm parts of the load that got no response in time; see `calm_write_p50`."
    ),
    (
        "slowdowns",
        "count",
        "Warnings that latency or throughput has drifted under a steady load, or has not come back \
         after the faults."
    ),
    (
        "outage_after_fault_max",
        "ms",
        "The longest time without a successful write after a fault had ended, and after the last \
         node had begun to listen, become ready or been elected. Only operations that were invoked \
         after the fault count."
    ),
    (
        "unexplained_elections",
        "count",
        "Losses of a leader in calm parts of the load, after the first 2 s; see `calm_write_p50`. \
         Unlike in `needless_elections`, a slow disk or link is an explanation."
    ),
    (
        "unexplained_lease_losses",
        "count",
        "Leases that ran out in calm parts of the load; see `unexplained_elections`."
    ),
    (
        "unexplained_isr_shrinks",
        "count",
        "How often a partition lost an in-sync replica in calm parts of the load; see \
         `unexplained_elections`."
    ),
    (
        "no_ack_max",
        "ms",
        "The longest time during which clients were waiting and no write or record batch was \
         acknowledged. It runs from the first unacknowledged request to the next \
         acknowledgement, or to the end of the load phase if a client is still waiting. This is \
         the outage as users see it, whatever its cause. A client that writes also waits while its \
         other requests fail or get no reply. The short form does not say when a write began, so the \
         metric is then an upper bound. It is absent if failures and waits for replies leave more \
         than half of it, and more than 1 s, unexplained.",
    ),
    (
        "wal_written_bytes",
        "bytes",
        "The most bytes that one node wrote to its Raft log files, over all its boots. For a \
         broker, this is the metadata log.",
    ),
    (
        "snapshot_written_bytes",
        "bytes",
        "The most bytes that one node wrote to snapshots, including snapshots received from peers.",
    ),
    (
        "disk_write_factor",
        "ratio",
        "Bytes written to the log and snapshots per byte written to the log, on the node with \
         the highest factor. It is 1.00 for a node without snapshots.",
    ),
    (
        "lease_gap_max",
        "ms",
        "The longest period, in true time, in which no node held an unexpired lease, from the \
         first lease to the start of the heal phase. Absent if no lease was granted.",
    ),
    (
        "lease_gap_total",
        "ms",
        "The total time in which no node held an unexpired lease; see lease_gap_max.",
    ),
    (
        "election_won",
        "ms",
        "The time from the first leader failure until the election of a stable leader, which is \
         one that a majority then follows. If no leader fails, it is measured from when the last \
         node has recovered from disk. Absent if no stable leader was elected.",
    ),
    (
        "election_heard",
        "ms",
        "Like election_won, but until the first other node follows the new leader."
    ),
    (
        "elections_split",
        "count",
        "Terms with a candidate but no winner during the election that election_won measures.",
    ),
    (
        "lease_reads",
        "count",
        "Reads that leaders served under a lease, without contacting other nodes."
    ),
    ("bodies_refused", "count", "Peer requests that a node rejected for exceeding body_limit."),
    (
        "snapshots_failed",
        "count",
        "Local snapshots that failed because of a lack of memory, a full disk or a disk error.",
    ),
    (
        "restores_failed",
        "count",
        "Snapshots, received from a peer or read at boot, that a node lacked the memory to \
         restore in one piece.",
    ),
    ("snapshots", "count", "Local snapshots that became durable."),
    ("snapshot_max", "ms", "The longest time from the start of a snapshot until it was durable."),
    ("snapshots_installed", "count", "Snapshots that nodes installed from a peer."),
    (
        "snapshot_1",
        "ms",
        "The time to serialise a host's first snapshot, on the slowest host. It excludes writing \
         to disk, which snapshot_max includes.",
    ),
    ("snapshot_2", "ms", "The time to serialise a host's second snapshot; see snapshot_1."),
    ("snapshot_3", "ms", "The time to serialise a host's third snapshot; see snapshot_1."),
    ("snapshot_4", "ms", "The time to serialise a host's fourth snapshot; see snapshot_1."),
    ("snapshot_5", "ms", "The time to serialise a host's fifth snapshot; see snapshot_1."),
    (
        "thread_late_max",
        "ms",
        "The longest delay of a consensus loop whose thread or core was busy."
    ),
    (
        "thread_late_count",
        "count",
        "How often a consensus loop was delayed by more than a heartbeat interval.",
    ),
    ("wal_segments_max", "count", "The peak number of log segment files on one node."),
    (
        "wal_bytes_max",
        "bytes",
        "The peak size of the log files on one node, which are those in directories named `wal`."
    ),
    (
        "table_written_bytes",
        "bytes",
        "The most bytes that one node wrote to its table's journal and data file. Absent if \
         tables are kept in memory.",
    ),
    (
        "table_bytes_max",
        "bytes",
        "The peak size of the table files on one node; see table_written_bytes."
    ),
    (
        "disk_used_max",
        "bytes",
        "The peak disk space that all files of one node occupy, including deleted files that are \
         still open.",
    ),
    ("files_max", "count", "The peak number of files on one node's disk."),
    (
        "open_files_max",
        "count",
        "The peak number of open files on one node. For programs, these are the file descriptors of \
         all processes, including sockets and pipes."
    ),
    (
        "connections_max",
        "count",
        "The peak number of TCP connections with other hosts that are open on one node."
    ),
    (
        "applied_after_close",
        "count",
        "How often a node that was shutting down applied a command after closing its table, and \
         exited without responding to it.",
    ),
    (
        "batch_mean",
        "ratio",
        "The mean number of commands per proposed batch. Absent if writes are not batched.",
    ),
    (
        "batches_given_up",
        "count",
        "Batches that were not applied within `replicate_timeout`; see batch_mean.",
    ),
    (
        "log_ratio",
        "ratio",
        "Bytes of values that nodes encoded for the log, divided by the most bytes that one node \
         wrote to its log. Above 1, the log is smaller than the data that clients sent. Absent \
         if values are logged without encoding.",
    ),
    (
        "written_bytes",
        "bytes",
        "The most bytes that one node wrote to its Raft log, table and snapshots, over all its \
         boots. A broker's partition logs are not included.",
    ),
    (
        "write_amplification",
        "ratio",
        "written_bytes divided by the bytes of values that nodes encoded for the log. Absent if \
         values are logged without encoding.",
    ),
    ("tails_lost", "count", "Power losses that discarded data from a file."),
    ("lost_bytes", "bytes", "Unsynced bytes that power losses discarded from files."),
    ("tail_cuts", "count", "How often a node truncated a torn tail of its log at boot."),
    (
        "heap_max",
        "bytes",
        "The peak memory use of one node's process: live allocations, uncollected garbage and \
         runtime overhead. Like the other memory metrics, it is absent unless the node declares its \
         allocations, which programs and tokio code do not.",
    ),
    (
        "heap_end",
        "bytes",
        "The highest memory use of a node's process when metric collection ended; see heap_max.",
    ),
    (
        "gc_pause_max",
        "ms",
        "The longest garbage collection pause, which stops all threads of a node. Time during \
         which a fault paused the process is excluded.",
    ),
    (
        "client_heap_max",
        "bytes",
        "The peak memory use of one client's process, if its workload reports memory use.",
    ),
    (
        "gc_pause_total",
        "ms",
        "The total garbage collection pause time of all nodes, including young-generation \
         collections.",
    ),
    ("collections", "count", "Full garbage collections on all nodes, explicit or automatic."),
    (
        "oom_kills",
        "count",
        "Processes that the operating system or their runtime killed for running out of memory.",
    ),
    ("allocated_bytes", "bytes", "The most bytes that one node allocated, over all its boots."),
    (
        "records_acked",
        "count",
        "Records that were acknowledged to producers; with acks=0, records that were handed to a \
         connection.",
    ),
    (
        "records_failed",
        "count",
        "Records that a broker rejected, that timed out waiting for a response, or that expired \
         unsent in the producer's queue.",
    ),
    (
        "records_unfinished",
        "count",
        "Records that were still queued or in flight when the load ended. Every record counts in exactly \
         one of records_acked, records_failed and records_unfinished.",
    ),
    (
        "records_excused",
        "count",
        "Acknowledged records that could not be read back but failed no check, because the \
         faults that the scenario allows explain the loss or because the cluster did not \
         recover. The report and JSON output give the partitions and the reason.",
    ),
    (
        "keys_excused",
        "count",
        "Keys with an acknowledged write that could not be read back but failed no check, \
         because the cluster did not recover from the final fault.",
    ),
    ("record_rate", "1/s", "Acknowledged records per second of the load phase; see records_acked."),
    (
        "record_p50",
        "ms",
        "The median latency of acknowledged records, from when the batch's first record was \
         handed to the producer until the acknowledgement, including retries. Every record \
         counts, so large batches weigh more than small ones.",
    ),
    ("record_p99", "ms", "The 99th percentile latency of acknowledged records; see record_p50."),
    ("record_max", "ms", "The highest latency of an acknowledged record; see record_p50."),
    ("record_mean", "ms", "The mean latency of all acknowledged records; see record_p50."),
    ("batch_records_mean", "ratio", "The mean number of records per acknowledged batch."),
    (
        "in_flight_mean",
        "ratio",
        "The mean number of records that producers had accepted and that had no response yet, \
         over the load phase. If nothing fails, this is record_rate times record_mean (Little's \
         law).",
    ),
    (
        "thread_idle",
        "ratio",
        "The fraction of time in which synchronous clients, which send one batch and wait for \
         the response, were not waiting. Absent if a client had more than one batch in flight.",
    ),
    (
        "records_read",
        "count",
        "Records that consumers read during the load phase, including repeated reads.",
    ),
    (
        "failed_share",
        "ratio",
        "records_failed as a fraction of all records whose outcome the producer learnt.",
    ),
    ("failed_per_million", "count", "failed_share in parts per million, for rare failures."),
    (
        "backpressure_refusals",
        "count",
        "Batches that brokers rejected because the group commit queue was locked or full.",
    ),
    ("waits_expired", "count", "Produce requests that timed out waiting for replicas."),
    (
        "index_lock_busy",
        "count",
        "Batches that were not indexed because another writer held the lock on the topic's index.",
    ),
    (
        "watermark_note_p50",
        "ms",
        "The median time that a produce request waited for a high watermark to be recorded in \
         the metadata. Absent if high watermarks are not recorded there.",
    ),
    (
        "watermark_note_p99",
        "ms",
        "The 99th percentile of the wait that watermark_note_p50 measures."
    ),
    (
        "spawns_per_second",
        "1/s",
        "Tasks spawned per second of the load phase, on the broker that spawned the most.",
    ),
    (
        "recovery_time",
        "ms",
        "The longest time from a broker's restart until clients could connect. First boots do \
         not count.",
    ),
    (
        "recovery_batches",
        "count",
        "The most batches that a broker read during a restart to find the ends of its logs.",
    ),
    (
        "load_time",
        "ms",
        "The time that a client took to load its rows. It includes building an index afterwards, \
         but not reading the rows back.",
    ),
    ("stream_time", "ms", "The time until all rows were sent and had a response."),
    ("rows_loaded", "count", "Rows in acknowledged batches, if the table was loaded completely."),
    (
        "rows_acked",
        "count",
        "Rows in acknowledged batches, even if the table was not loaded completely."
    ),
    (
        "rows_unacked",
        "count",
        "Rows in batches that were never acknowledged: failed, dropped when the client gave up, \
         or still queued or in flight. Every row of a batch counts in either rows_acked or \
         rows_unacked.",
    ),
    ("row_rate", "1/s", "rows_loaded per second of load_time."),
    (
        "stream_in_flight_max",
        "bytes",
        "The peak bytes of rows that a client had generated and that had no response yet.",
    ),
    (
        "completions_cv",
        "ratio",
        "How unevenly batches complete: the coefficient of variation (standard deviation divided \
         by mean) of the rows completed per 100 ms.",
    ),
    ("batches_failed", "count", "Batches that failed or whose outcome is unknown."),
    ("batches_repeated", "count", "How often a batch was resent."),
    (
        "lease_failures",
        "count",
        "Lease updates that failed because their lease data was outdated. These are the warnings \
         that \"DataStreamer Performance Analysis\" counts. One occurs for every 500 ms in which \
         the metastorage does not respond to the previous update.",
    ),
    (
        "lease_failures_at_commit",
        "count",
        "An estimate of `lease_failures` for a leader that applies an update as soon as a majority \
         has stored it, without waiting for its own fsync.",
    ),
    (
        "lease_commit_max",
        "ms",
        "The longest time until a majority had stored a successful lease update."
    ),
    ("lease_slow", "count", "Lease updates that took longer than the lease duration."),
    ("lease_update_max", "ms", "The duration of the slowest lease update."),
    ("leases_expired", "count", "Leases that expired before they were renewed."),
    (
        "primary_changes",
        "count",
        "Batches that failed because the lease under which they started had been replaced.",
    ),
    (
        "peers_unavailable",
        "count",
        "Warnings that all replicas of a group are unavailable. A node warns once per group.",
    ),
    (
        "appends_repeated",
        "count",
        "Append messages whose entries the follower already had, because its response was late. \
         The system in \"DataStreamer Performance Analysis\" logs a warning for each, which that \
         report interprets as replication lag.",
    ),
    (
        "warnings",
        "count",
        "The total number of warnings that the grid's nodes would log, excluding startup warnings.",
    ),
    (
        "health",
        "count",
        "The grade of a data load by the rules of \"DataStreamer Performance Analysis\". 3 \
         (excellent): no lease update failed. 2 (good): some failed. 1 (poor): an operator \
         should investigate, because more than 100 failed, more than 100 appends were repeated, \
         or most checkpoints ran below 10 MB/s.",
    ),
    ("checkpoints_min", "count", "The lowest number of checkpoints on one node."),
    ("checkpoints_max", "count", "The highest number of checkpoints on one node."),
    ("checkpoint_pages_min", "count", "The number of pages in the smallest checkpoint."),
    ("checkpoint_pages_max", "count", "The number of pages in the largest checkpoint."),
    (
        "checkpoint_max",
        "ms",
        "The duration of the longest checkpoint, from its start to its last fsync."
    ),
    (
        "checkpoint_slowest_min",
        "ms",
        "The duration of each node's longest checkpoint, as the minimum over all nodes.",
    ),
    (
        "checkpoint_speed_min",
        "bytes",
        "The lowest write speed of a checkpoint, in bytes per second of its total duration.",
    ),
    (
        "checkpoint_speed_max",
        "bytes",
        "The highest write speed of a checkpoint; see checkpoint_speed_min."
    ),
    (
        "checkpoint_sync_share",
        "ratio",
        "The fraction of total checkpoint time spent waiting for fsync."
    ),
    (
        "page_replacements",
        "count",
        "Nodes whose page memory filled up, so that page replacement started."
    ),
    (
        "throttlings",
        "count",
        "How often a node reported write throttling, which it does at most every 10 s.",
    ),
    ("log_flushes_min", "count", "The lowest number of Raft log buffer flushes on one node."),
    ("log_flushes_max", "count", "The highest number of Raft log buffer flushes on one node."),
    (
        "no_ack_cut_off",
        "count",
        "1 if the load ended during an outage, so that no_ack_max is a lower bound. That is so if \
         no write requested after the last fault was acknowledged, or if clients were in their \
         longest wait so far. It is also so if they had waited for 100 ms and ten median \
         latencies, unless three earlier waits were as long.",
    ),
    (
        "writes_cut_off",
        "count",
        "Writes that were stalled when the load ended, by the rules of no_ack_cut_off. The latency \
         metrics do not include them.",
    ),
    ("reads_cut_off", "count", "Reads that were stalled when the load ended; see writes_cut_off."),
    (
        "no_leader_cut_off",
        "count",
        "1 if no_leader_max and no_leader_total are lower bounds: the run ended without a leader, \
         or the end of the load healed a fault that was keeping the cluster without one or was \
         stalling the leader's disk.",
    ),
    (
        "lease_gap_cut_off",
        "count",
        "1 if lease_gap_max and lease_gap_total are lower bounds: the faults were healed during a \
         gap, or before any lease was extended after the last fault.",
    ),
    (
        "election_cut_off",
        "count",
        "1 if the run ended during the election that election_won measures."
    ),
    (
        "snapshot_cut_off",
        "count",
        "1 if the run ended during a snapshot that already exceeded snapshot_max.",
    ),
    (
        "recovery_cut_off",
        "count",
        "1 if the run ended while a broker was restarting; see recovery_time."
    ),
    (
        "load_cut_off",
        "count",
        "1 if a client did not finish loading its rows, so that it has no load_time."
    ),
    (
        "checkpoint_cut_off",
        "count",
        "1 if the run ended during a checkpoint that already exceeded checkpoint_max.",
    ),
    ("frames", "count", "Messages sent between all hosts, including clients."),
    ("frame_bytes", "bytes", "The total size of the messages sent between all hosts."),
    ("calls_unanswered", "count", "Distinct unsupported syscalls that programs made."),
    (
        "device_syncs",
        "count",
        "Completed fsyncs of files on all hosts. Those of directories do not count."
    ),
    (
        "file_written_bytes",
        "bytes",
        "Bytes written to files on the disks of all hosts, with or without an fsync."
    ),
    (
        "nodes_excused",
        "count",
        "How often a node exited and was restarted, either because of an error or panic that a \
         fault caused within the preceding second, or because a memory allocation failed.",
    ),
    (
        "nodes_refused",
        "count",
        "Nodes that exited because of data that a fault had corrupted, and stayed down. The node \
         either read corrupt bytes in that boot, or its disk lost data that no read can detect.",
    ),
];
