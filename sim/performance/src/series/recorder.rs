//! Receives the changes that the world's components report, and turns them into [`RunSeries`].

use std::collections::BTreeMap;
use std::ops::Range;

use host::Role;
use record::event::ClientEvent;
use util::Time;

use super::clients::ClientTracks;
use super::files::DiskUsage;
use super::track::{Counter, Gauge, Occupancy, width_bits_for};
use super::{Quantity, RunSeries, Series};

const ELECTIONS_MAX: usize = 400;
const CLIENTS: &str = "clients";
const SHARED: &str = "shared";

/// The tracks of a node, or of all clients together.
#[derive(Clone, Debug, Default)]
struct HostTracks {
    name: String,
    disk: DiskUsage,
    open_files: Gauge,
    /// Whether a program's kernel counts the open files, instead of the disk.
    counts_descriptors: bool,
    connections: Gauge,
    heap: Gauge,
    real_memory: Gauge,
    bytes_sent: Counter,
    link_busy: Occupancy,
    link_queue: Gauge,
    leader: Occupancy,
    lease: Occupancy,
    /// By group.
    lease_expiries: BTreeMap<u32, Time>,
}

/// The tracks of a block device, or of the cores of a machine.
#[derive(Clone, Debug, Default)]
struct ServerTracks {
    /// `None` if hosts share it.
    host: Option<usize>,
    volume: String,
    capacity: u64,
    busy: Occupancy,
    queue: Gauge,
}

/// The raw series of a run.
#[derive(Clone, Debug, Default)]
pub struct SeriesRecorder {
    /// The nodes, followed by one entry for all clients.
    hosts: Vec<HostTracks>,
    /// By the index that storage gives each device.
    devices: Vec<ServerTracks>,
    machines: Vec<ServerTracks>,
    clients: ClientTracks,
    elections_ns: Vec<Time>,
    has_leader_since_election: bool,
    /// When a lease ran out before its holder renewed it. Only the first few hundred.
    lease_losses_ns: Vec<Time>,
    has_had_lease: bool,
    last_start_step_ns: Time,
    load_ns: Range<Time>,
    end_ns: Time,
}

/// What the world reports.
impl SeriesRecorder {
    pub fn new<'a>(nodes: impl Iterator<Item = &'a str>) -> SeriesRecorder {
        let tracks = |name: &str| HostTracks { name: name.into(), ..HostTracks::default() };
        let hosts = nodes.chain([CLIENTS]).map(tracks).collect();
        SeriesRecorder { hosts, ..SeriesRecorder::default() }
    }

    #[inline]
    fn tracks_of(&mut self, host: usize) -> &mut HostTracks {
        let index = host.min(self.hosts.len() - 1);
        &mut self.hosts[index]
    }

    /// `None` for a client.
    #[inline]
    fn node(&mut self, host: usize) -> Option<&mut HostTracks> {
        self.hosts.split_last_mut()?.1.get_mut(host)
    }

    /// Registers the next device, which serves `lanes` jobs concurrently.
    pub fn add_device(&mut self, host: Option<usize>, volume: &str, lanes: u64) {
        let volume = volume.into();
        self.devices.push(ServerTracks { host, volume, capacity: lanes, ..Default::default() });
    }

    pub fn add_machine(&mut self, host: Option<usize>, cores: u64) {
        self.machines.push(ServerTracks { host, capacity: cores, ..Default::default() });
    }

    #[inline]
    pub fn on_device_load(&mut self, now: Time, device: usize, busy: u64, jobs: u64) {
        self.devices[device].busy.set(now, busy);
        self.devices[device].queue.set(now, jobs);
    }

    #[inline]
    pub fn on_core_load(&mut self, now: Time, machine: usize, busy: u64, waiting: u64) {
        self.machines[machine].busy.set(now, busy);
        self.machines[machine].queue.set(now, waiting);
    }

    /// A packet waits `queued_ns` for a link from `host`, which then transmits until `busy_until`.
    #[inline(always)]
    pub fn on_packet(
        &mut self,
        now: Time,
        host: usize,
        bytes: u64,
        queued_ns: Time,
        busy_until: Time,
    ) {
        let tracks = self.tracks_of(host);
        tracks.bytes_sent.add(now, bytes);
        if queued_ns > 0 {
            tracks.link_queue.spike(now, queued_ns);
        }
        if busy_until > tracks.link_busy.held_until() {
            tracks.link_busy.hold_until(now, busy_until);
        }
    }

    pub fn on_connection(&mut self, now: Time, host: usize, change: i64) {
        if let Some(HostTracks { connections, .. }) = self.node(host) {
            let open = connections.value().checked_add_signed(change);
            connections.set(now, open.expect("a connection closes only once"));
        }
    }

    /// Accounts for what has changed on a host's disk.
    pub fn on_files(&mut self, now: Time, host: usize, files: &mut filesystem::FileSystem) {
        let Some(node) = self.node(host) else { return };
        node.disk.update(now, files);
        if !node.counts_descriptors {
            node.open_files.set(now, files.reference_count());
        }
    }

    pub fn on_descriptors(&mut self, now: Time, host: usize, count: u64) {
        if let Some(node) = self.node(host) {
            node.counts_descriptors = true;
            node.open_files.set(now, count);
        }
    }

    /// `peak` may be above `held`, if a collection has freed memory at the same instant.
    #[inline]
    pub fn on_heap(&mut self, now: Time, host: usize, held: u64, peak: u64) {
        if let Some(node) = self.node(host) {
            if peak > held {
                node.heap.spike(now, peak);
            }
            node.heap.set(now, held);
        }
    }

    pub fn on_real_memory(&mut self, now: Time, host: usize, bytes: u64) {
        if let Some(node) = self.node(host) {
            node.real_memory.set(now, bytes);
        }
    }

    pub fn on_process_ended(&mut self, now: Time, host: usize) {
        let Some(node) = self.node(host) else { return };
        // The files of a dead process count until it has been dropped, which is a moment later.
        for gauge in [&mut node.open_files, &mut node.heap, &mut node.real_memory] {
            gauge.set(now, 0);
        }
        node.lease_expiries.clear();
        node.lease.hold_until(now, now);
    }

    /// `roles` are those of all hosts, after one has taken the role `changed`.
    pub fn on_roles(&mut self, now: Time, changed: Role, roles: &[Option<Role>]) {
        let mut has_new_leader = false;
        for (tracks, role) in self.hosts.iter_mut().zip(roles) {
            let leads = role.is_some_and(|role| role.word == "leader");
            has_new_leader |= leads && !tracks.leader.is_taken();
            tracks.leader.set(now, leads.into());
        }
        // A program may repeat that it leads.
        if changed.word == "leader" && !has_new_leader && self.has_leader_since_election {
            return;
        }
        let is_leader = changed.word == "leader";
        if is_leader {
            self.on_start_step(now);
        }
        // A program may report its leaders, but not its candidates.
        if self.has_leader_since_election
            && (is_leader || changed.word == "candidate")
            && self.elections_ns.len() < ELECTIONS_MAX
        {
            self.elections_ns.push(now);
        }
        if is_leader || changed.word == "candidate" {
            self.has_leader_since_election = is_leader;
        }
    }

    /// Records that the host's lease in `group` now lasts until `expiry`.
    pub fn on_lease(&mut self, now: Time, host: usize, group: u32, expiry: Time) {
        let Some(node) = self.node(host) else { return };
        let previous = node.lease_expiries.insert(group, expiry);
        node.lease.hold_until(now, node.lease_expiries.values().copied().fold(now, Time::max));
        self.has_had_lease = true;
        if let Some(lost_at) = previous.filter(|previous| *previous < now && expiry > now)
            && self.lease_losses_ns.len() < ELECTIONS_MAX
        {
            self.lease_losses_ns.push(lost_at);
        }
    }

    /// Records that a server has become ready, or has been elected.
    pub fn on_start_step(&mut self, now: Time) {
        self.last_start_step_ns = now;
    }

    pub fn on_client_event(
        &mut self,
        now: Time,
        host: usize,
        event: &ClientEvent,
        is_redundant: bool,
    ) {
        match event {
            ClientEvent::Invoked { op, kind, .. } => {
                self.clients.on_invocation(now, (host, *op), kind)
            }
            ClientEvent::Returned { op, .. } if is_redundant => self.clients.forget((host, *op)),
            ClientEvent::Returned { op, end, .. } => self.clients.on_return(now, (host, *op), *end),
            _ => {}
        }
    }

    pub fn finish(&mut self, load_ns: Range<Time>, end_ns: Time) {
        self.load_ns = load_ns;
        self.end_ns = end_ns;
    }
}

/// What metrics and reports read.
impl SeriesRecorder {
    /// The largest value so far of a quantity that a node's process or disk holds.
    pub fn peak(&self, node: usize, quantity: Quantity) -> u64 {
        let tracks = &self.hosts[node];
        let gauge = match quantity {
            Quantity::DiskUsed => &tracks.disk.total,
            Quantity::FileCount => &tracks.disk.file_count,
            Quantity::OpenFiles => &tracks.open_files,
            Quantity::Connections => &tracks.connections,
            other => unreachable!("no metric is the peak of {other:?}"),
        };
        gauge.peak()
    }

    pub fn has_open_request(&self, invoked_in: &Range<Time>) -> bool {
        self.clients.has_open_request(invoked_in)
    }

    pub fn disk_usage(&self, node: usize) -> &DiskUsage {
        &self.hosts[node].disk
    }

    /// When a node campaigned against a leader, or after losing one. `None` if none has ever led.
    pub fn elections_ns(&self) -> Option<&[Time]> {
        (self.has_leader_since_election || !self.elections_ns.is_empty())
            .then_some(&self.elections_ns)
    }

    /// When a lease ran out that its holder later renewed. `None` if no node has held one.
    pub fn lease_losses_ns(&self) -> Option<&[Time]> {
        self.has_had_lease.then_some(&self.lease_losses_ns)
    }

    /// When a server last became ready, or was elected.
    pub fn last_start_step_ns(&self) -> Time {
        self.last_start_step_ns
    }

    /// A node's `DiskUsed`, `FileBytes`, `FileCount`, `OpenFiles` and `Connections`, in the buckets that are
    /// entirely within `period`. `now` is the current time.
    pub fn holdings(&self, node: usize, period: &Range<Time>, now: Time) -> Vec<Series> {
        let tracks = &self.hosts[node];
        let width = 1 << width_bits_for(now);
        let first = period.start.div_ceil(width) as usize;
        let buckets = first..first.max((period.end.min(now) / width) as usize);
        let files =
            tracks.disk.kinds.iter().map(|it| (Quantity::FileBytes, &*it.pattern, &it.gauge));
        let gauges = [
            (Quantity::DiskUsed, "", &tracks.disk.total),
            (Quantity::FileCount, "", &tracks.disk.file_count),
            (Quantity::OpenFiles, "", &tracks.open_files),
            (Quantity::Connections, "", &tracks.connections),
        ];
        let series = |(quantity, detail, gauge): (Quantity, &str, &Gauge)| {
            let peaks = gauge.peaks(now);
            let values =
                peaks.get(buckets.clone()).unwrap_or_default().iter().copied().map(Some).collect();
            Series { quantity, host: tracks.name.clone(), detail: detail.into(), values }
        };
        gauges.into_iter().chain(files).map(series).collect()
    }

    /// Builds the series of the finished run.
    pub fn to_series(&self) -> RunSeries {
        let end = self.end_ns;
        let mut series = Vec::new();
        for (quantity, quantile, values) in self.clients.latencies(end) {
            series.push(Series { quantity, host: CLIENTS.into(), detail: quantile.into(), values });
        }
        let mut add = |quantity, host: &str, detail: &str, values: Vec<f64>, scale: f64| {
            if values.iter().any(|value| *value > 0.0) {
                let values = values.iter().map(|value| Some(value * scale)).collect();
                series.push(Series { quantity, host: host.into(), detail: detail.into(), values });
            }
        };
        add(Quantity::Throughput, CLIENTS, "", self.clients.acknowledged.means(end), 1e9);
        add(Quantity::Errors, CLIENTS, "", self.clients.errors.means(end), 1e9);
        for tracks in &self.hosts {
            for (quantity, values, scale) in [
                (Quantity::Leader, tracks.leader.means(end), 1.0),
                (Quantity::Lease, tracks.lease.means(end), 1.0),
                (Quantity::DiskUsed, tracks.disk.total.peaks(end), 1.0),
                (Quantity::FileCount, tracks.disk.file_count.peaks(end), 1.0),
                (Quantity::LinkBusy, tracks.link_busy.means(end), 1.0),
                (Quantity::LinkQueue, tracks.link_queue.peaks(end), 1e-6),
                (Quantity::BytesSent, tracks.bytes_sent.means(end), 1e9),
                (Quantity::OpenFiles, tracks.open_files.peaks(end), 1.0),
                (Quantity::Connections, tracks.connections.peaks(end), 1.0),
                (Quantity::Heap, tracks.heap.peaks(end), 1.0),
                (Quantity::RealMemory, tracks.real_memory.peaks(end), 1.0),
            ] {
                add(quantity, &tracks.name, "", values, scale);
            }
            for kind in &tracks.disk.kinds {
                add(Quantity::FileBytes, &tracks.name, &kind.pattern, kind.gauge.peaks(end), 1.0);
            }
        }
        for (servers, busy, queue) in [
            (&self.devices, Quantity::DiskBusy, Quantity::DiskQueue),
            (&self.machines, Quantity::CpuBusy, Quantity::CpuQueue),
        ] {
            for (host, server) in self.name_servers(servers, end) {
                let share = 1.0 / server.capacity as f64;
                add(busy, host, &server.volume, server.busy.means(end), share);
                add(queue, host, &server.volume, server.queue.peaks(end), 1.0);
            }
        }
        series.sort_by_key(|series| series.quantity);
        RunSeries {
            bucket_ns: 1 << width_bits_for(end),
            end_ns: end,
            load_ns: self.load_ns.clone(),
            series,
            elections_ns: self.elections_ns.clone(),
        }
    }

    /// Names each device or machine. The busiest one of the clients stands for them all.
    fn name_servers<'a>(
        &'a self,
        servers: &'a [ServerTracks],
        end: Time,
    ) -> Vec<(&'a str, &'a ServerTracks)> {
        let is_client = |it: &&ServerTracks| it.host.is_some_and(|at| at >= self.hosts.len() - 1);
        let (clients, others): (Vec<_>, Vec<_>) = servers.iter().partition(is_client);
        let busiest = clients
            .into_iter()
            .max_by_key(|server| (server.busy.means(end).iter().sum::<f64>() * 1e6) as u64);
        let name = |it: &'a ServerTracks| (it.host.map_or(SHARED, |at| &self.hosts[at].name), it);
        others.into_iter().map(name).chain(busiest.map(|it| (CLIENTS, it))).collect()
    }
}
