//! What a host knows of itself and its cluster.

use std::sync::Arc;

use testkit::protocol::{Assignment, Link, Reply, Request};

/// What the `main` of a host gets.
#[derive(Clone)]
pub struct Host {
    /// The host's number, starting at 1.
    pub id: u64,
    /// The name by which the other hosts reach it.
    pub name: String,
    all_names: Vec<String>,
    link: Arc<dyn Link>,
}

impl Host {
    pub(super) fn new(assignment: Assignment, link: Arc<dyn Link>) -> Host {
        let Assignment { number, hosts, .. } = assignment;
        Host { id: number + 1, name: hosts[number as usize].clone(), all_names: hosts, link }
    }

    /// The addresses of all hosts, including this one, as `name:port` in the order of their numbers.
    pub fn all_addresses(&self, port: u16) -> Vec<String> {
        self.all_names.iter().map(|name| format!("{name}:{port}")).collect()
    }

    /// The addresses of the other hosts.
    pub fn peers(&self, port: u16) -> Vec<String> {
        let mut addresses = self.all_addresses(port);
        addresses.remove(self.id as usize - 1);
        addresses
    }

    /// This seed's value of the scenario key `vars.NAME`, which a study can vary.
    pub fn variable(&self, name: &str) -> Option<String> {
        match self.link.call(Request::Variable(name.into())) {
            Reply::Value(value) => value,
            other => unreachable!("the request for a variable has got {other:?}"),
        }
    }

    /// Reports that this host has become the leader. The timeline shows it, and faults can target it.
    pub fn report_leader(&self, term: u64) {
        self.link.call(Request::ReportLeader { term });
    }
}
