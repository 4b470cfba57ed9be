//! What a broker concludes about its logs when it starts.

host::events! {
    /// An event of a broker's startup.
    pub enum RecoveryEvent: "broker" {
        /// With `unclean_stop = "distrusted"`, the broker found logs but no record of a clean
        /// shutdown. Its registration removes it from every ISR that has another member.
        LogsDistrusted = "logs_distrusted" => Detail, "distrusts its logs after an unclean shutdown";
    }
}
