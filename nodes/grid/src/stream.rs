//! Events that a table-loading client emits in addition to its operations: rows in flight,
//! completion, and which rows are readable afterwards. The checks `in_flight_allowed`,
//! `rows_readable` and `table_loaded` and the `streams` metrics use them.

use host::human::count_with_noun;

host::events! {
    /// An event emitted by a client that loads the table.
    #[derive(Copy)]
    pub enum TableLoaderEvent: "stream" {
        /// The client started streaming rows.
        Began = "stream_begun" {
            /// The size of a row in bytes.
            row_bytes: u64,
        } => Detail, "streams rows of {row_bytes} bytes";
        /// A batch is complete and queued for sending.
        Enlisted = "batch_enlisted" {
            /// The batch's partition.
            partition: u32,
            /// The number of rows in the batch.
            rows: u64,
            /// The number of rows produced but not yet completed.
            in_flight: u64,
            /// The most rows in flight that the client's settings allow: one batch per permitted
            /// parallel operation, for each partition used so far.
            allowed: u64 = untold,
        } => Fine, "queued {} for partition {partition}, {in_flight} in flight",
            count_with_noun(rows, "rows");
        /// A batch finished, successfully or not.
        Over = "batch_over" {
            /// The batch's partition.
            partition: u32,
            /// The number of rows in the batch.
            rows: u64,
            /// Whether the batch was acknowledged.
            done: bool,
            /// The number of times the batch was sent.
            attempts: u64,
        } => Fine, "batch of {} for partition {partition} {} on attempt {attempts}",
            count_with_noun(rows, "rows"), if *done { "done" } else { "failed" };
        /// All rows were sent and every batch got a response.
        Streamed = "streamed" {
            /// The number of rows streamed.
            rows: u64,
        } => Story, "has streamed {}", count_with_noun(rows, "rows");
        /// The client stopped sending because a batch's outcome is unknown.
        GaveUp = "stream_given_up" {
            /// The number of acknowledged rows.
            rows: u64,
            /// The number of rows that were to be loaded.
            of: u64,
        } => Story, "gives up after loading {rows} of {}", count_with_noun(of, "rows");
        /// Loading finished, including any index built afterwards.
        Loaded = "loaded" {
            /// The number of acknowledged rows.
            rows: u64,
        } => Story, "has loaded {}", count_with_noun(rows, "rows");
        /// A partition was read and compared with the batches acknowledged to clients.
        Compared = "partition_compared" {
            /// The partition.
            partition: u32,
            /// The number of rows found.
            rows: u64,
            /// The number of acknowledged rows that were not found.
            missing: u64,
            /// The number of rows found that no client sent.
            strange: u64,
        } => Detail, "partition {partition}: {}, {missing} missing, {strange} unexpected",
            count_with_noun(rows, "rows");
        /// A partition could not be read.
        Unread = "partition_unread" {
            /// The partition.
            partition: u32,
        } => Detail, "partition {partition} could not be read";
    }
}
