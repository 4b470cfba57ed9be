//! The names and addresses of hosts. As for programs, `n3` is 10.0.0.3 and `c3` is 10.1.0.3.

use std::net::{IpAddr, Ipv4Addr};

use testkit::spec::Spec;

/// The hosts of a test.
#[derive(Clone, Debug, Default)]
pub struct HostNames {
    /// The name that the test has given to each server, from `n1` on.
    pub servers: Vec<String>,
    /// The number of hosts of clients, scripts and the setup.
    pub client_count: u64,
}

impl HostNames {
    /// The hosts that `spec` needs.
    pub fn of(spec: &Spec) -> HostNames {
        // All steps of the setup share a host.
        let client_count = spec.client_count + spec.script_count + spec.setup_count.min(1);
        HostNames { servers: spec.host_names.clone(), client_count: client_count as u64 }
    }

    /// The simulator's name for a host, if it exists.
    pub fn canonical(&self, name: &str) -> Option<String> {
        if let Some(index) = self.servers.iter().position(|it| it.eq_ignore_ascii_case(name)) {
            return Some(format!("n{}", index + 1));
        }
        self.host_at(ip_of(name).into()).filter(|found| found == name)
    }

    /// The simulator's name for the host that has this address.
    pub fn host_at(&self, ip: IpAddr) -> Option<String> {
        let IpAddr::V4(ip) = ip.to_canonical() else { return None };
        let (prefix, count, number) = match ip.octets() {
            [10, 0, high, low] => ('n', self.servers.len() as u64, [high, low]),
            [10, 1, high, low] => ('c', self.client_count, [high, low]),
            _ => return None,
        };
        let number = u16::from_be_bytes(number);
        (1..=count).contains(&number.into()).then(|| format!("{prefix}{number}"))
    }
}

/// The address of the host that the simulator calls `name`.
pub fn ip_of(name: &str) -> Ipv4Addr {
    let number: u16 = name.get(1..).and_then(|number| number.parse().ok()).unwrap_or(0);
    let [high, low] = number.to_be_bytes();
    Ipv4Addr::new(10, u8::from(!name.starts_with('n')), high, low)
}
