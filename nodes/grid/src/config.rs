//! Settings of a grid node. Where the system in the `datastreamer` report has an equivalent
//! setting, its name is given in parentheses. All nodes of a cluster need the same settings.
//!
//! Not configurable: values that no report varies and no study needs, such as the number of threads
//! of each kind.

use std::time::Duration;

use host::unit::{DurationRange, Ratio, Size};

host::settings! {
    /// Which thread writes the metastorage's log.
    pub enum MetaLogThreadMode { Shared = "shared", Own = "own" }

    /// Which device holds the metastorage's log.
    pub enum MetaLogDeviceMode { Same = "same", Own = "own" }

    /// How writers are throttled during a checkpoint.
    pub enum Throttling { Speed = "speed", Ratio = "ratio", Off = "off" }

    /// The settings of a grid node.
    pub struct Config {
        /// The number of partitions in the table.
        partitions: u64 = "25", "1..1000";
        /// The number of nodes that hold each partition.
        replicas: u64 = "1", "1..63";
        /// How long a follower waits without contact from a leader before it starts an election.
        /// Sampled again each time.
        election_timeout: DurationRange = "1200ms..2200ms", "20ms..2h";
        /// The interval between a leader's heartbeats.
        heartbeat: Duration = "120ms", "10ms..1h";
        /// How long a leader waits for a follower's response before it resends entries.
        append_timeout: Duration = "600ms", "1ms..1h";
        /// The timeout of the first attempt at a Raft command (responseTimeoutMillis).
        response_timeout: Duration = "3s", "1ms..1h";
        /// The time limit for all attempts at a Raft command together (retryTimeoutMillis).
        retry_timeout: Duration = "10s", "1ms..1h";
        /// The delay before a rejected Raft command is retried (retryDelayMillis).
        retry_delay: Duration = "200ms", "1ms..1h";
        /// How long a lease lasts (leaseExpirationInterval).
        lease_interval: Duration = "5s", "100ms..2min";
        /// How often leases are checked for renewal.
        lease_check: Duration = "500ms", "10ms..1min";
        /// Whether the metastorage (the Raft group that stores the leases) writes its log on a
        /// thread shared with partitions or on its own thread.
        system_stripe: MetaLogThreadMode = "shared";
        /// Whether the metastorage's log shares a device with all other data or has its own device.
        system_device: MetaLogDeviceMode = "same";
        /// Whether metastorage writes that arrive while its disk is busy share one fsync, instead
        /// of one fsync each.
        system_group_commit: bool = "on";
        /// The number of pages that fit in memory.
        pages: u64 = "130048", "100..1000000000";
        /// The size of the buffer for old copies of pages that change before the running checkpoint
        /// has written them.
        checkpoint_buffer: Size = "512MiB", "1MiB..1TiB";
        /// The interval between checkpoints, with 20% jitter either way. Too many dirty pages
        /// trigger one earlier.
        checkpoint_interval: Duration = "180s", "1s..24h";
        /// How writers are throttled during a checkpoint. A nearly full checkpoint buffer throttles
        /// them regardless.
        throttling: Throttling = "speed";
        /// The size at which the Raft log's in-memory buffer is flushed to disk.
        log_buffer: Size = "64MiB", "64KiB..1TiB";
        /// The size of a flushed log buffer after compression, relative to its original size.
        log_compressed: Ratio = "2%", "0%..100%";
        /// The number of configuration warnings that all nodes together log at startup. This is an
        /// input because it is not known when the system in the `datastreamer` report logs them.
        startup_warnings: u64 = "0", "0..10000";
    }
}

impl Config {
    /// Checks the constraints between settings.
    pub fn validate(&self) -> Result<(), String> {
        if self.heartbeat >= self.election_timeout.min {
            return Err("heartbeat must be shorter than the minimum election_timeout".into());
        }
        if self.retry_timeout < self.response_timeout {
            return Err(
                "retry_timeout covers all attempts, so it must be at least response_timeout".into(),
            );
        }
        if self.lease_check * 2 > self.lease_interval {
            return Err("lease_check must be at most half of lease_interval".into());
        }
        Ok(())
    }

    /// Checks that there are enough hosts for `replicas`.
    pub fn validate_host_count(&self, hosts: u64) -> Result<(), String> {
        match self.replicas <= hosts {
            true => Ok(()),
            false => Err(format!(
                "replicas = {} exceeds the number of hosts ({hosts}); lower it or add hosts",
                self.replicas
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use host::settings::Settings;

    #[test]
    fn inconsistent_settings_are_rejected() {
        let with = |key: &str, text: &str| {
            let mut config = Config::default();
            config.set(key, text).expect("the value is valid");
            config
        };
        assert!(Config::default().validate().is_ok());
        assert!(with("heartbeat", "2s").validate().unwrap_err().contains("heartbeat"));
        assert!(with("retry_timeout", "1s").validate().unwrap_err().contains("retry_timeout"));
        assert!(with("lease_interval", "800ms").validate().unwrap_err().contains("lease_check"));
        assert!(
            with("replicas", "6")
                .validate_host_count(5)
                .unwrap_err()
                .contains("exceeds the number of hosts")
        );
    }
}
