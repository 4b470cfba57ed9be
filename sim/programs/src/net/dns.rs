//! The DNS server of a host, at 127.0.0.11 as in a Docker container. It has A records for the names of
//! hosts, groups and aliases, and PTR records for the hosts. Source: RFC 1035.
//!
//! Not supported: TCP, which no response is long enough to need.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use host::simulated::addresses::{DnsFault, NameService};
use simple_dns::rdata::{PTR, RData};
use simple_dns::{CLASS, Name, Packet, PacketFlag, QTYPE, RCODE, ResourceRecord, TYPE};

use super::Network;
use super::ancillary::IpHeader;
use super::hosts::{Route, ip_of_host, route};

pub const SERVER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(127, 0, 0, 11)), 53);
/// The default of CoreDNS for the services of Kubernetes.
const TTL_SECONDS: u32 = 5;
/// With the longest name, more would not fit in 512 bytes.
const ANSWERS_MAX: usize = 15;
const LATENCY: Duration = Duration::from_micros(100);

impl Network {
    /// Responds to a datagram that `client` has sent to [`SERVER`]. Anything but a query is dropped.
    pub(super) fn serve_dns(self: &Rc<Self>, client: SocketAddr, header: IpHeader, query: &[u8]) {
        let Some(names) = self.host.raw_backend().name_service() else { return };
        self.contacts.iter().for_each(|log| log.on_dns_query());
        let fault = names.apply_dns_fault();
        let Some(response) = self.respond(names, query, fault) else { return };
        let delay = if let Some(DnsFault::Delay(delay)) = fault { delay } else { LATENCY };
        let arrival = self.host.true_delay(delay);
        let network = self.clone();
        self.tasks.spawn_detached(async move {
            let _ = arrival.await;
            let header = IpHeader { destination: client.ip(), ..header };
            network.deliver_udp(SERVER, client, header, response.into());
        });
    }

    fn respond(
        &self,
        names: &dyn NameService,
        query: &[u8],
        fault: Option<DnsFault>,
    ) -> Option<Vec<u8>> {
        let query = Packet::parse(query).ok().filter(|it| !it.has_flags(PacketFlag::RESPONSE))?;
        let question = query.questions.first()?;
        let mut response = Packet::new_reply(query.id());
        response.set_flags(PacketFlag::RECURSION_AVAILABLE | PacketFlag::AUTHORITATIVE_ANSWER);
        if query.has_flags(PacketFlag::RECURSION_DESIRED) {
            response.set_flags(PacketFlag::RECURSION_DESIRED);
        }
        response.questions.push(question.clone());
        let (kind, records) = self.records_of(names, &question.qname.to_string().to_lowercase());
        match fault {
            Some(DnsFault::Timeout) => return None,
            Some(DnsFault::ServerFailure) => *response.rcode_mut() = RCODE::ServerFailure,
            Some(DnsFault::NoSuchName) => *response.rcode_mut() = RCODE::NameError,
            _ if records.is_empty() => *response.rcode_mut() = RCODE::NameError,
            _ if [QTYPE::TYPE(kind), QTYPE::ANY].contains(&question.qtype) => {
                let answer = |data| {
                    ResourceRecord::new(question.qname.clone(), CLASS::IN, TTL_SECONDS, data)
                };
                response.answers.extend(records.into_iter().take(ANSWERS_MAX).map(answer));
            }
            // The name exists, but has no record of this type.
            _ => {}
        }
        response.build_bytes_vec_compressed().ok()
    }

    fn records_of(&self, names: &dyn NameService, name: &str) -> (TYPE, Vec<RData<'static>>) {
        let reversed =
            name.strip_suffix(".in-addr.arpa").and_then(|it| it.parse::<Ipv4Addr>().ok());
        if let Some(reversed) = reversed {
            let ip = Ipv4Addr::from_bits(reversed.to_bits().swap_bytes());
            let Route::Host(host) = route(&self.host, ip.into()) else {
                return (TYPE::PTR, Vec::new());
            };
            let record = |host: &String| RData::PTR(PTR(Name::new_unchecked(host).into_owned()));
            return (TYPE::PTR, names.resolve(&host).iter().map(record).collect());
        }
        let renamed = self.test_names().find(|(it, _)| it.eq_ignore_ascii_case(name));
        let mut hosts = names.resolve(renamed.as_ref().map_or(name, |(_, host)| host));
        if hosts.len() > 1 {
            let first = self.dns_order_rng.borrow_mut().below(hosts.len() as u64);
            hosts.rotate_left(first as usize);
        }
        (TYPE::A, hosts.iter().map(|host| RData::A(ip_of_host(&self.host, host).into())).collect())
    }
}
