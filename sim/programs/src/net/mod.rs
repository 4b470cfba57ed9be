//! Sockets: TCP and UDP within a host and between hosts, Unix sockets, and `rtnetlink` queries.
//!
//! Traffic between hosts goes through the simulated network, so programs see its latency, loss and
//! partitions. Traffic within a host has no latency and never fails.
//!
//! Not supported: urgent data, raw sockets, SCTP, multicast, and IPv6 between hosts.

pub mod address;
mod ancillary;
mod connect;
pub mod contacts;
mod datagram;
pub mod dns;
pub mod hosts;
mod icmp;
pub mod interfaces;
mod listen;
mod loopback;
mod option_support;
mod options;
mod ports;
mod socket;
mod stream;
pub mod tables;
mod tcp;
mod udp;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::rc::Rc;
use std::sync::Arc;

use host::{Host, IoClass, Rng};

pub use address::Address;
pub use ancillary::ControlMessage;
pub use listen::BACKLOG_MAX;
pub use ports::{PortHistory, SocketFiles};
pub use socket::{Incoming, Outgoing, Preview, Socket};

use crate::controller::Controller;
use crate::launch::Launch;
use crate::sched::{TaskGuard, Tasks};
use contacts::ServerContacts;
use listen::PortListeners;
use ports::Ports;

/// The class by which faults can select the traffic of programs.
const IO_CLASS: IoClass = IoClass("program");

/// The network stack of a host.
pub struct Network {
    host: Host,
    ip: Ipv4Addr,
    /// Its static addresses on other networks. A socket that is bound to any gets the traffic of all.
    other_ips: Vec<Ipv4Addr>,
    extra_hosts: hosts::ExtraHosts,
    tasks: Rc<Tasks>,
    pub ports: Ports,
    tcp_listeners: RefCell<BTreeMap<u16, PortListeners>>,
    /// The task that accepts links to each UDP port.
    udp_receivers: RefCell<BTreeMap<u16, TaskGuard>>,
    /// Whether the peers are Wavetank's own nodes, which exchange length-prefixed messages.
    is_framed: bool,
    /// Set for a client's command.
    pub contacts: Option<ServerContacts>,
    /// Set for a process of a test.
    controller: Option<Arc<dyn Controller>>,
    next_socket_id: Cell<u64>,
    /// Stands for the hash by which Linux spreads connections over the listeners of a port.
    reuse_port_rng: RefCell<Rng>,
    /// Orders the addresses of a name that has several.
    dns_order_rng: RefCell<Rng>,
}

impl Network {
    /// Whether a socket listens on the TCP port, at any address.
    pub fn is_listening(&self, port: u16) -> bool {
        self.tcp_listeners.borrow().contains_key(&port)
    }

    pub fn new(
        host: Host,
        tasks: Rc<Tasks>,
        history: PortHistory,
        socket_files: Rc<SocketFiles>,
        launch: &Launch,
    ) -> Rc<Network> {
        let ip = hosts::ip_of_host(&host, host.name());
        Rc::new(Network {
            ip,
            other_ips: launch.static_addresses.iter().copied().filter(|it| *it != ip).collect(),
            extra_hosts: launch.extra_hosts.clone(),
            ports: Ports::new(host.clock(), history, socket_files),
            tcp_listeners: RefCell::default(),
            udp_receivers: RefCell::default(),
            next_socket_id: Cell::new(0),
            reuse_port_rng: RefCell::new(host.rng("reuse port", 0)),
            dns_order_rng: RefCell::new(host.rng("dns order", launch.program.run)),
            host,
            tasks,
            is_framed: launch.program.framed,
            contacts: launch.contacts.clone(),
            controller: launch.controller.clone(),
        })
    }

    /// The names that a test has given to its servers, each with the server's own.
    fn test_names(&self) -> impl Iterator<Item = (&String, String)> {
        let names = self.controller.iter().flat_map(|controller| controller.host_names());
        names.zip((1..).map(|number| format!("n{number}"))).filter(|(name, host)| *name != host)
    }

    /// Whether `ip` is an address of this host.
    fn is_local(&self, ip: IpAddr) -> bool {
        ip.is_loopback() || ip.is_unspecified() || self.canonical(ip) == self.ip
    }

    /// Replaces any of the host's other addresses with its first.
    fn canonical(&self, ip: IpAddr) -> IpAddr {
        if self.other_ips.iter().any(|other| *other == ip) { self.ip.into() } else { ip }
    }
}
