//! Settings of the election-only node: the Raft settings and the initial logs, as one flat list of
//! keys. A host's id determines its initial log, since hosts are otherwise identical.
//!
//! Not modelled: logs that differ in their terms. A vote compares terms first, but differing
//! lengths have the same effect.

host::settings! {
    /// How the logs differ at the first boot.
    pub enum InitialLogs { Same = "same", Shorter = "shorter", Different = "different" }

    /// The election-only node's settings other than those of Raft.
    pub struct ElectorSettings {
        /// The logs at the first boot. `same`: equally long on all hosts. `shorter`: one entry
        /// shorter on the last hosts, at most half of those other than the first. `different`: each
        /// host's log is longer than the previous host's.
        logs: InitialLogs = "same";
        /// The number of entries in the shortest log at the first boot.
        log: u64 = "1", "0..10000";
        /// The number of hosts, counted from the last, that never join the cluster.
        absent: u64 = "0", "0..63";
    }
}

impl raft_driver::AppSettings for ElectorSettings {}

/// All settings of the election-only node.
pub type Config = raft_driver::NodeConfig<ElectorSettings>;

impl ElectorSettings {
    /// Checks that a majority of `hosts` is present, since otherwise no leader can be elected.
    pub(crate) fn validate_host_count(&self, hosts: u64) -> Result<(), String> {
        let absent = self.absent;
        match absent.saturating_mul(2) < hosts {
            true => Ok(()),
            false => Err(format!(
                "absent = {absent} leaves no majority in a cluster of {hosts}; it must be less \
                 than half of the hosts"
            )),
        }
    }

    /// Returns the initial log length of host `me` (counted from 1), or `None` if the host is
    /// absent.
    pub(crate) fn initial_log_len(&self, me: u64, hosts: u64) -> Option<u64> {
        let ElectorSettings { logs, log, absent } = self;
        let present = hosts.saturating_sub(*absent);
        let ahead = match logs {
            InitialLogs::Shorter => u64::from(me + present.saturating_sub(1) / 2 <= present),
            InitialLogs::Different => me - 1,
            InitialLogs::Same => 0,
        };
        (me <= present).then_some(log + ahead)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use host::settings::Settings;

    fn initial_log_lens(logs: &str, absent: u64) -> Vec<Option<u64>> {
        let mut config = ElectorSettings::default();
        config.set("logs", logs).unwrap();
        config.set("log", "3").unwrap();
        config.set("absent", &absent.to_string()).unwrap();
        (1..=5).map(|me| config.initial_log_len(me, 5)).collect()
    }

    #[test]
    fn log_lengths_follow_the_logs_setting() {
        assert_eq!(initial_log_lens("same", 0), [Some(3); 5]);
        assert_eq!(initial_log_lens("shorter", 0), [Some(4), Some(4), Some(4), Some(3), Some(3)]);
        assert_eq!(initial_log_lens("shorter", 1), [Some(4), Some(4), Some(4), Some(3), None]);
        assert_eq!(initial_log_lens("different", 2), [Some(3), Some(4), Some(5), None, None]);
    }

    #[test]
    fn majority_must_be_present() {
        let mut config = ElectorSettings::default();
        config.set("absent", "2").unwrap();
        assert!(config.validate_host_count(5).is_ok());
        assert!(config.validate_host_count(4).unwrap_err().contains("majority"));
        assert!(config.validate_host_count(1).is_err());
    }

    /// From Ongaro's dissertation: three, two or one of five hosts can win if none, one or two have
    /// failed.
    #[test]
    fn with_different_logs_all_but_two_present_hosts_can_win() {
        for absent in 0..=2 {
            let logs: Vec<u64> =
                initial_log_lens("different", absent).into_iter().flatten().collect();
            let votes = |own: u64| logs.iter().filter(|other| **other <= own).count();
            let electable = logs.iter().filter(|own| votes(**own) >= 3).count();
            assert_eq!(electable as u64, 3 - absent);
        }
    }
}
