//! What each measure means, for `explain`: one line per name, in the order of the files that measure.
//! The unit and the statistic are the last part of a name; bytes and times are those of one node at its
//! worst where a name ends in `max`, and of the whole cluster otherwise. A test holds this list against
//! the measures that runs have.

/// (name, meaning) of every measure.
pub(crate) const MEASURES: &[(&str, &str)] = &[
    ("elections", "Terms that some node stood for. Asking beforehand (pre-vote) begins no term."),
    ("reelections", "Elections after the first leader, whatever caused them and whoever won."),
    (
        "needless_elections",
        "Elections after the first leader that nothing had caused: no node was down or paused and no \
         link between nodes was cut, nor had been for a second, nor had the last leader been lost to \
         that. Slow disks, slow links, held threads and collections excuse nothing.",
    ),
    ("leader_changes", "How often a node began to lead that was not the leader before."),
    (
        "no_leader_total",
        "Time without a leader, summed up, from the first leader to the end of the settling. There is a \
         leader while a live node leads and hears a majority that knows of no later term; what a node \
         believes that is cut off from them does not count. A leader whose thread is held, whose disk \
         stalls or whose memory is collected still counts: what clients saw of that is in no_ack_max.",
    ),
    ("no_leader_max", "The longest stretch of time without a leader; see no_leader_total."),
    (
        "write_p50",
        "Half of all acknowledged writes took no longer than this, from the request to its \
         acknowledgement, retries included.",
    ),
    ("write_p99", "99 of 100 acknowledged writes took no longer than this; see write_p50."),
    ("write_max", "The slowest acknowledged write; see write_p50."),
    ("write_mean", "The mean latency of all acknowledged writes; see write_p50."),
    ("read_p50", "Half of all reads (get, range) that were answered took no longer than this."),
    ("read_p99", "99 of 100 reads that were answered took no longer than this."),
    (
        "write_q1_mean",
        "The mean latency of the first quarter of the acknowledged writes, in the order of their \
         acknowledgements. There are no quarters of fewer than four.",
    ),
    ("write_q2_mean", "The mean latency of the second quarter; see write_q1_mean."),
    ("write_q3_mean", "The mean latency of the third quarter; see write_q1_mean."),
    ("write_q4_mean", "The mean latency of the last quarter; see write_q1_mean."),
    (
        "write_slowdown",
        "How writes slow down as the load goes on: write_q4_mean over write_q1_mean; 1.00 is steady.",
    ),
    (
        "goodput_calm",
        "Acknowledgements per second from the beginning of the load to the first fault. Only runs that \
         `goodput_back` judges have it.",
    ),
    (
        "goodput_end",
        "Acknowledgements per second in the second half of the recovery; see goodput_calm.",
    ),
    ("goodput_ratio", "goodput_end over goodput_calm."),
    ("generations", "How often a consumer group began anew with other members."),
    (
        "records_consumed",
        "Records that consumer groups have done with, those that came twice counted twice.",
    ),
    (
        "records_doubled",
        "Records that a consumer group has done with more than once, because a member was gone before it had \
         committed them.",
    ),
    (
        "commits_refused",
        "Commits of members that were refused or not answered: what they had read, others read again.",
    ),
    (
        "throughput",
        "Acknowledged operations per second, from the beginning of the load to its end.",
    ),
    (
        "request_rate",
        "Operations that ended per second of load, done or not: what a load generator calls its rate.",
    ),
    ("acks", "Operations that were acknowledged to clients."),
    ("failures", "Operations of which a client was told that they surely did not happen."),
    ("unknowns", "Operations of which no client knows whether they happened."),
    (
        "unfinished",
        "Operations that were still in flight when the load ended. Every operation counts in exactly one of \
         acks, failures, unknowns and unfinished.",
    ),
    ("writes_failed", "Writes that failed, or of which no client knows whether they happened."),
    (
        "no_ack_max",
        "The longest time without an acknowledged write, or batch of records, while clients asked for \
         some: from the first that nobody acknowledged to the next acknowledgement, or to the end of the \
         load if somebody still waits then. What users feel of an outage, whatever is behind it.",
    ),
    (
        "wal_written_bytes",
        "Bytes that one node, the one with most, wrote to the files of Raft's log over all its boots; for \
         a broker those are its metadata's.",
    ),
    (
        "snapshot_written_bytes",
        "Bytes that one node, the one with most, wrote to snapshots, those from peers included.",
    ),
    (
        "disk_write_factor",
        "Bytes written to log and snapshots for each byte written to the log, of the node with the \
         greatest factor; 1.00 is a node without snapshots.",
    ),
    (
        "lease_gap_max",
        "The longest time in which no node held an unexpired lease, by true time, from the first \
         lease to the end of the load. Absent where there was no lease.",
    ),
    (
        "lease_gap_total",
        "All the time in which no node held an unexpired lease; see lease_gap_max.",
    ),
    (
        "election_won",
        "From the death of the first leader to die, or if none dies from the moment the last node has \
         read its disk, until the next lasting leader wins: one whom a majority of the nodes then \
         follows. Absent where there was none.",
    ),
    ("election_heard", "Until the first of the others follows that leader; see election_won."),
    (
        "elections_split",
        "Terms before that leader's, since election_won began, in which somebody stood and nobody won.",
    ),
    ("lease_reads", "Reads that leaders admitted under their leases, without asking anybody."),
    (
        "bodies_refused",
        "Requests of peers that a node refused because they were larger than body_limit.",
    ),
    (
        "snapshots_failed",
        "Snapshots of their own state that nodes could not take, for want of memory, of room, or because \
         of an error of the disk.",
    ),
    (
        "restores_failed",
        "Snapshots, from a peer or at a boot, for which a node that restores in one piece had no memory.",
    ),
    ("snapshots", "Snapshots that nodes took of their own state and that became durable."),
    ("snapshot_max", "The longest time from the start of a snapshot to its durability."),
    ("snapshots_installed", "Snapshots that a node got from a peer."),
    (
        "snapshot_1",
        "How long the first snapshot of a host took to be serialised, at the host where that was \
         longest; writing it to the disk comes on top, in snapshot_max.",
    ),
    ("snapshot_2", "How long the second snapshot of a host took; see snapshot_1."),
    ("snapshot_3", "How long the third snapshot of a host took; see snapshot_1."),
    ("snapshot_4", "How long the fourth snapshot of a host took; see snapshot_1."),
    ("snapshot_5", "How long the fifth snapshot of a host took; see snapshot_1."),
    ("thread_late_max", "How late a consensus loop ran at worst: its thread or core was held."),
    ("thread_late_count", "How often a consensus loop ran late by more than a heartbeat."),
    ("wal_segments_max", "The most files that one node's log had."),
    ("wal_bytes_max", "The most bytes that the files of one node's log had."),
    (
        "table_written_bytes",
        "Bytes that one node, the one with most, wrote to its table's journal and data file. Absent \
         where tables live in memory.",
    ),
    (
        "table_bytes_max",
        "The most bytes that the table's files of one node had; see table_written_bytes.",
    ),
    (
        "disk_used_max",
        "The most bytes that all files of one node had, looked at when a log segment begins, when a \
         snapshot is durable, and at the end.",
    ),
    (
        "applied_after_close",
        "How often a node that was asked to stop applied a command after it had closed its table, and \
         ended without answering it.",
    ),
    (
        "batch_mean",
        "Commands in a batch that a node proposed, on average. Absent where writes go one by one.",
    ),
    (
        "batches_given_up",
        "Batches that were not applied within `replicate_timeout`; see batch_mean.",
    ),
    (
        "log_ratio",
        "Bytes of the values that nodes encoded for the log over bytes written to it, by the node \
         that wrote most: above 1 the log is smaller than what clients sent. Absent where values lie \
         in the log as they came.",
    ),
    (
        "written_bytes",
        "Bytes that one node, the one with most, wrote to Raft's log, table and snapshots over all its \
         boots. The logs of a broker's partitions are not among them.",
    ),
    (
        "write_amplification",
        "written_bytes over the bytes of the values that nodes encoded for the log; absent where they \
         lie there as they came.",
    ),
    ("tails_lost", "Power losses that took something from a file."),
    ("lost_bytes", "Unsynced bytes that power losses took from files."),
    ("tail_cuts", "How often a node cut a torn tail off its log at its boot."),
    (
        "heap_max",
        "The most memory that one node's process held: what it had claimed, what was dropped and not \
         collected, and what its runtime needs.",
    ),
    ("heap_end", "What the process that held most held when the measures closed; see heap_max."),
    (
        "gc_pause_max",
        "The longest collection: every thread of its node stood still. A pause by a fault in the \
         middle of it does not count.",
    ),
    (
        "client_heap_max",
        "The most memory that one client's process held, where its load says what it holds.",
    ),
    ("gc_pause_total", "The time that all nodes stood still for collections, young ones included."),
    ("collections", "Full collections of all nodes, asked for or not."),
    (
        "oom_kills",
        "Processes that were ended over their memory, by the system or by their own runtime.",
    ),
    ("allocated_bytes", "Bytes that one node, the one with most, allocated over all its boots."),
    (
        "records_acked",
        "Records that were acknowledged to producers; with acks=0, records that were handed to a \
         connection.",
    ),
    (
        "records_failed",
        "Records that a broker refused, that got no response in time, or that expired in the producer's \
         queue without being sent.",
    ),
    (
        "records_unfinished",
        "Records that were still queued or in flight when the load ended. Every record counts in exactly \
         one of records_acked, records_failed and records_unfinished.",
    ),
    (
        "records_excused",
        "Acknowledged records that did not read back and over which no check failed, since the faults that \
         the scenario allows account for it, or since the cluster did not come back. The page and JSON say \
         of which partitions, and why.",
    ),
    (
        "keys_excused",
        "Keys with an acknowledged write that could not be read back and over which no check failed, since \
         the cluster did not come back from the blackout.",
    ),
    ("record_rate", "Acknowledged records per second of load; see records_acked."),
    (
        "record_p50",
        "Half of all acknowledged records took no longer than this, from when the first record of the \
         batch was handed to the producer to the acknowledgement, retries included. Every record counts, \
         so a large batch weighs more than a small one.",
    ),
    ("record_p99", "99 of 100 acknowledged records took no longer than this; see record_p50."),
    ("record_max", "The slowest acknowledged record; see record_p50."),
    ("record_mean", "The mean latency of all acknowledged records; see record_p50."),
    ("batch_records_mean", "Records in an acknowledged batch, on average."),
    (
        "in_flight_mean",
        "Records that producers had taken on and had no answer for, on average over the load. By \
         Little's law that is record_rate times record_mean, where nothing failed.",
    ),
    (
        "thread_idle",
        "Of clients that send one batch and wait for its answer: the share of time in which they wait \
         for none. Absent where a client had more than one batch on its way.",
    ),
    ("records_read", "Records that consumers read while the load lasted, each time that they did."),
    ("failed_share", "records_failed among all records whose end a producer learnt."),
    ("failed_per_million", "The same share, for failures that are rare."),
    (
        "backpressure_refusals",
        "Batches that brokers refused because the queue of the group commit was held by another or full.",
    ),
    ("waits_expired", "Produce requests that waited for replicas until their time was up."),
    (
        "index_lock_busy",
        "Batches that were not indexed, because another writer held the lock of the topic's index.",
    ),
    (
        "watermark_note_p50",
        "Half of the times that a produce request waited for the metadata to learn a high watermark were \
         no longer than this. Absent where they are not told.",
    ),
    ("watermark_note_p99", "99 of 100 were no longer than this; see watermark_note_p50."),
    ("spawns_per_second", "Tasks that one broker, the one with most, spawned per second of load."),
    (
        "recovery_time",
        "The longest time from a restart of a broker's process until clients could connect. First \
         starts do not count.",
    ),
    (
        "recovery_batches",
        "The most batches that a broker read at a restart to find out where its logs end.",
    ),
    (
        "load_time",
        "How long a client took to load its rows, an index that is built afterwards included; reading \
         them back is not.",
    ),
    ("stream_time", "How long it took until all rows were sent and answered."),
    ("rows_loaded", "Rows of the batches that were acknowledged."),
    ("rows_acked", "Rows of acknowledged batches, also if the table was not loaded completely."),
    (
        "rows_unacked",
        "Rows of batches that were never acknowledged: failed, dropped when the client gave up, or still \
         queued or in flight. Every row of a batch counts in rows_acked or here.",
    ),
    ("row_rate", "rows_loaded a second of load_time."),
    (
        "stream_in_flight_max",
        "The most bytes of rows that a client had made and that were not answered.",
    ),
    (
        "completions_cv",
        "How unevenly batches are answered: the standard deviation over the mean of the rows that are \
         answered in each tenth of a second.",
    ),
    ("batches_failed", "Batches that were not done, or of which nobody knows."),
    ("batches_repeated", "How often a batch was sent again."),
    (
        "lease_failures",
        "Updates of leases that found them changed: the warnings that \"DataStreamer Performance \
         Analysis\" counts. There is one for each half second in which the metastorage does not \
          answer the update before.",
    ),
    ("lease_slow", "Updates of leases that took longer than a lease lasts."),
    ("lease_update_max", "The slowest update of leases."),
    ("leases_expired", "Leases that ended before they were prolonged."),
    (
        "primary_changes",
        "Batches that failed because the lease under which they began had been replaced.",
    ),
    (
        "peers_unavailable",
        "Groups of which a node said that none of their replicas answers; it does so once for each.",
    ),
    (
        "appends_repeated",
        "Messages with entries that a follower had already: its answer had been late. The system \
         of \"DataStreamer Performance Analysis\" warns of each, and the report \
          takes them for replication that lags.",
    ),
    (
        "warnings",
        "Lines that a grid's nodes would log as warnings, all together, but for what they say when they \
         start.",
    ),
    (
        "health",
        "What the rules of \"DataStreamer Performance Analysis\" say of a load: 3 is excellent, no update of \
         leases failed; 2 is good, some did; 1 is poor, for there is what it tells operators to look into: \
         more than 100 such failures, as many entries received again, or most checkpoints below 10 MB/s.",
    ),
    ("checkpoints_min", "Checkpoints of the node that had fewest."),
    ("checkpoints_max", "Checkpoints of the node that had most."),
    ("checkpoint_pages_min", "Pages of the smallest checkpoint."),
    ("checkpoint_pages_max", "Pages of the largest checkpoint."),
    ("checkpoint_max", "The slowest checkpoint, from its beginning to the last sync."),
    ("checkpoint_slowest_min", "The slowest checkpoint of the node whose slowest was fastest."),
    ("checkpoint_speed_min", "Bytes that the slowest checkpoint wrote a second of all its time."),
    ("checkpoint_speed_max", "The same of the fastest."),
    ("checkpoint_sync_share", "The share of all checkpoints' time that they waited for syncs."),
    ("page_replacements", "Nodes whose memory was full, so that pages were replaced."),
    ("throttlings", "How often a node said that writers are held up; at most every ten seconds."),
    ("log_flushes_min", "Buffers of the Raft log that were written out, on the node with fewest."),
    ("log_flushes_max", "The same on the node with most."),
    ("frames", "Frames that were sent between all hosts, clients among them."),
    ("frame_bytes", "The bytes of those frames."),
    ("calls_unanswered", "Kinds of system calls that programs made and that have no answer here."),
    ("device_syncs", "Flushes that devices did for all hosts."),
    (
        "nodes_excused",
        "Nodes that ended over an error or a panic that a fault had made within a second, or over memory \
         that they were refused, and were started again; a node counts each time.",
    ),
    (
        "nodes_refused",
        "Nodes that ended over bytes that a fault had harmed, and stayed down: after a read of such \
         bytes in that boot, or on a disk that lost what no read can find.",
    ),
];
