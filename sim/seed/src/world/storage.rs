//! Files and devices: what `model::files` holds true and `model::disk` prices, applied.
//!
//! Names, lengths and truncation act at once; writes act on the page cache at once and return after the
//! copy; reads and syncs queue on the device, which its hosts and their classes share fairly. What a sync
//! covers is fixed when it is submitted.

use std::io::{Error, ErrorKind, Result};

use host::arm::{Done, Ticket};
use host::{Chunks, Class, Facts, OpenMode};

use super::{Due, Moment, Waits, World};
use crate::Time;
use crate::event::KernelEvent;
use crate::model::files::{FileNo, SyncMark};

/// A job of a device: whose it is, on which file (0: on the folder), and the dirty bytes that it took along.
pub(crate) struct DeviceJob {
    host: usize,
    file: FileNo,
    bytes: u64,
    what: Task,
}

/// What it is for.
enum Task {
    /// A sync of a file.
    Sync { ticket: Ticket, boot: u32, mark: SyncMark },
    /// A sync of the folder.
    SyncDir { ticket: Ticket, boot: u32, mark: SyncMark },
    /// A read from the device.
    Read { ticket: Ticket, offset: u64, len: u64 },
    /// A read that bypasses the page cache.
    DirectRead { ticket: Ticket, offset: u64, len: u64 },
    /// A writer that waits until the cache is below its limit, and what it is told then.
    Throttled { ticket: Ticket, done: Done },
    /// A write-back that nobody waits for.
    Writeback,
}

impl World {
    fn file(&self, host: usize, handle: u64) -> Result<FileNo> {
        let found = self.hosts[host].open_files.get(&handle).copied();
        found.ok_or_else(|| Error::new(ErrorKind::NotConnected, "the file is closed"))
    }

    pub(crate) fn open(&mut self, host: usize, path: &str, mode: OpenMode) -> Result<Done> {
        let locks = mode == OpenMode::Locked;
        if locks {
            self.may_lock(host, path)?;
        }
        let file = self.hosts[host].files.open(path, mode)?;
        self.next_job += 1;
        let handle = self.next_job;
        self.hosts[host].open_files.insert(handle, file);
        self.lies_at(host, path, file);
        if locks {
            self.lock(host, path, handle);
        }
        Ok(Done::File(handle))
    }

    pub(crate) fn close_file(&mut self, host: usize, handle: u64) {
        if let Some(file) = self.hosts[host].open_files.remove(&handle) {
            self.hosts[host].files.close(file);
            self.unlock(host, handle);
        }
    }

    pub(crate) fn append(
        &mut self,
        host: usize,
        handle: u64,
        data: Chunks,
        class: Class,
    ) -> Ticket {
        let bytes = data.len();
        let outcome = self
            .file(host, handle)
            .and_then(|file| self.writes(host, file).map(|()| file))
            .and_then(|file| Ok((file, self.hosts[host].files.append(file, data)?)));
        if let Ok((file, _)) = &outcome {
            self.goes_astray(host, *file, usize::from(bytes > 0));
        }
        self.wrote(host, outcome, bytes, class, true)
    }

    pub(crate) fn write_at(
        &mut self,
        host: usize,
        handle: u64,
        extents: &[(u64, Chunks)],
        class: Class,
    ) -> Ticket {
        let bytes = extents.iter().map(|(_, data)| data.len()).sum();
        let outcome = self.file(host, handle).and_then(|file| {
            self.writes(host, file)?;
            self.hosts[host].files.write_at(file, extents)?;
            let changes = extents.iter().filter(|(_, data)| !data.is_empty()).count();
            self.goes_astray(host, file, changes);
            Ok((file, 0))
        });
        self.wrote(host, outcome, bytes, class, false)
    }

    fn wrote(
        &mut self,
        host: usize,
        outcome: Result<(FileNo, u64)>,
        bytes: u64,
        class: Class,
        append: bool,
    ) -> Ticket {
        let (file, offset) = match outcome {
            Ok(done) => done,
            Err(error) => {
                self.book_refusal(host, error.kind());
                return self.ready(host, Err(error));
            }
        };
        let now = self.now();
        self.note("write", file, bytes);
        let machine = &mut self.hosts[host];
        machine.warm.insert(file);
        *machine.written.entry(class.0).or_default() += bytes;
        machine.cache.wrote(now, file, bytes);
        let over = machine.cache.throttle();
        self.arm_writeback(host);
        let ticket = self.slot(host, Waits::Disk);
        let done = if append { Done::Number(offset) } else { Done::Unit };
        if over.is_some() {
            let bytes = self.hosts[host].cache.take(file);
            let demand = self.disk_law.device_write_demand(bytes);
            let what = Task::Throttled { ticket, done };
            self.submit_device(class.0, demand, DeviceJob { host, file, bytes, what });
            return ticket;
        }
        let cost = self.disk_law.write_cost(bytes);
        self.complete_after(ticket, now + cost, done);
        ticket
    }

    pub(crate) fn read_at(&mut self, host: usize, handle: u64, offset: u64, len: u64) -> Ticket {
        let file = match self.file(host, handle) {
            Ok(file) => file,
            Err(error) => return self.ready(host, Err(error)),
        };
        if let Err(error) = self.reads(host, file, (offset, len)) {
            return self.ready(host, Err(error));
        }
        let here = self.hosts[host].files.len(file).saturating_sub(offset).min(len);
        let cached = self.hosts[host].warm.contains(&file);
        let cost = self.disk_law.read_cost(here, cached);
        let ticket = self.slot(host, Waits::Disk);
        if cached {
            let data = self.read_now(host, file, offset, len);
            let now = self.now();
            self.complete_after(ticket, now + cost, Done::Data(data));
        } else {
            let what = Task::Read { ticket, offset, len };
            self.submit_device("read", cost, DeviceJob { host, file, bytes: 0, what });
        }
        ticket
    }

    /// Reads from the device even if the file is cached, as `O_DIRECT` does.
    pub(crate) fn read_direct(
        &mut self,
        host: usize,
        handle: u64,
        offset: u64,
        len: u64,
    ) -> Ticket {
        let opened = self.file(host, handle);
        let readable = |file| self.reads(host, file, (offset, len)).map(|()| file);
        let file = match opened.and_then(readable) {
            Ok(file) => file,
            Err(error) => return self.ready(host, Err(error)),
        };
        let here = self.hosts[host].files.len(file).saturating_sub(offset).min(len);
        let cost = self.disk_law.read_cost(here, false);
        let ticket = self.slot(host, Waits::Disk);
        let what = Task::DirectRead { ticket, offset, len };
        self.submit_device("read", cost, DeviceJob { host, file, bytes: 0, what });
        ticket
    }

    /// What the file holds now, which may be what a fault left there.
    fn read_now(&mut self, host: usize, file: FileNo, offset: u64, len: u64) -> Chunks {
        let machine = &mut self.hosts[host];
        machine.met_harm |= machine.files.meets_harm(file, offset, len);
        machine.files.read_at(file, offset, len)
    }

    pub(crate) fn sync(&mut self, host: usize, handle: u64, class: Class) -> Ticket {
        let file = match self.file(host, handle) {
            Ok(file) => file,
            Err(error) => return self.ready(host, Err(error)),
        };
        let draw = self.disk_draw(host);
        let machine = &mut self.hosts[host];
        let mark = machine.files.sync_begin(file);
        let bytes = machine.cache.take(file);
        let demand = self.disk_law.sync_demand(bytes, draw);
        let boot = machine.boot;
        let ticket = self.slot(host, Waits::Disk);
        let what = Task::Sync { ticket, boot, mark };
        self.submit_device(class.0, demand, DeviceJob { host, file, bytes, what });
        ticket
    }

    pub(crate) fn sync_dir(&mut self, host: usize) -> Ticket {
        let draw = self.disk_draw(host);
        let demand = self.disk_law.sync_demand(0, draw);
        let mark = self.hosts[host].files.sync_dir_begin();
        let boot = self.hosts[host].boot;
        let ticket = self.slot(host, Waits::Disk);
        let what = Task::SyncDir { ticket, boot, mark };
        self.submit_device("dir", demand, DeviceJob { host, file: 0, bytes: 0, what });
        ticket
    }

    fn disk_draw(&mut self, host: usize) -> u64 {
        let now = self.now();
        let who = self.identity(host);
        let machine = &mut self.hosts[host];
        machine.weather.draw(&self.draws, "disk", who, now)
    }

    pub(crate) fn rename(&mut self, host: usize, from: &str, to: &str) -> Result<Done> {
        self.same_volume(from, to)?;
        self.hosts[host].files.rename(from, to)?;
        self.moment(Moment::Renamed, host);
        Ok(Done::Unit)
    }

    pub(crate) fn remove(&mut self, host: usize, path: &str) -> Result<Done> {
        let machine = &mut self.hosts[host];
        if let Some(file) = machine.files.find(path) {
            machine.cache.forget(file);
        }
        machine.files.remove(path).map(|()| Done::Unit)
    }

    pub(crate) fn truncate(&mut self, host: usize, handle: u64, len: u64) -> Result<Done> {
        let file = self.file(host, handle)?;
        self.hosts[host].files.truncate(file, len).map(|()| Done::Unit)
    }

    pub(crate) fn file_len(&self, host: usize, handle: u64) -> Result<Done> {
        Ok(Done::Number(self.hosts[host].files.len(self.file(host, handle)?)))
    }

    // The device.

    fn submit_device(&mut self, class: &'static str, demand: Time, job: DeviceJob) {
        let host = job.host;
        let fair = self.hosts[host].strain.disk.is_fair();
        let demand = if fair { demand } else { self.prolonged(host, demand) };
        let now = self.now();
        self.next_job += 1;
        let id = self.next_job;
        let device = self.device_of(host, job.file);
        let d = &mut self.devices[device];
        if d.stalls > 0 {
            self.effects[d.stalled_by] += 1;
        }
        if let Some(line) = d.slow.latest() {
            self.effects[line] += 1;
        }
        let lane = job.file % d.lanes;
        d.jobs.insert(id, job);
        d.share.submit(now, (host, class, lane), id, demand);
        self.pump_device(device);
    }

    /// Lets the device catch up with the clock and arms its next event.
    pub(crate) fn pump_device(&mut self, device: usize) {
        let now = self.now();
        let mut done = Vec::new();
        self.devices[device].share.advance(now, &mut done);
        for id in done {
            if let Some(job) = self.devices[device].jobs.remove(&id) {
                self.device_done(job);
            }
        }
        let d = &mut self.devices[device];
        if let Some(at) = d.share.next()
            && d.armed.is_none_or(|armed| at < armed || armed <= now)
        {
            d.armed = Some(at);
            self.schedule(at, Due::Device(device));
        }
    }

    fn device_done(&mut self, DeviceJob { host, file, bytes, what }: DeviceJob) {
        let now = self.now();
        self.hosts[host].cache.landed(file, bytes);
        match what {
            Task::Sync { ticket, boot, mark } => {
                self.device_syncs += 1;
                self.digest.add(|b| {
                    Facts::new(b).num(now).num(host as u64).num(bytes);
                });
                let same = self.hosts[host].boot == boot;
                let outcome = if same { self.synced(host, file, mark) } else { Ok(()) };
                if outcome.is_ok() {
                    self.moment(Moment::Synced, host);
                }
                self.complete(ticket, outcome.map(|()| Done::Unit));
            }
            Task::SyncDir { ticket, boot, mark } => {
                self.note("sync_dir", self.identity(host), 0);
                if self.hosts[host].boot == boot {
                    self.synced_dir(host, mark);
                }
                self.moment(Moment::DirSynced, host);
                self.complete(ticket, Ok(Done::Unit));
            }
            Task::Read { ticket, offset, len } => {
                self.hosts[host].warm.insert(file);
                let data = self.read_now(host, file, offset, len);
                self.complete(ticket, Ok(Done::Data(data)));
            }
            Task::DirectRead { ticket, offset, len } => {
                let data = self.hosts[host].files.read_direct(file, offset, len);
                self.complete(ticket, Ok(Done::Data(data)));
            }
            Task::Throttled { ticket, done } => self.complete(ticket, Ok(done)),
            Task::Writeback => self.arm_writeback(host),
        }
    }

    fn arm_writeback(&mut self, host: usize) {
        let now = self.now();
        if self.hosts[host].writeback_armed {
            return;
        }
        if let Some(at) = self.hosts[host].cache.writeback_next(now) {
            self.hosts[host].writeback_armed = true;
            self.schedule(at, Due::Writeback(host));
        }
    }

    /// Old dirty bytes go to the device. They use its time; durable they are only after a sync.
    pub(crate) fn writeback(&mut self, host: usize) {
        let now = self.now();
        self.hosts[host].writeback_armed = false;
        if let Some(file) = self.hosts[host].cache.writeback_due(now) {
            let bytes = self.hosts[host].cache.take(file);
            let demand = self.disk_law.device_write_demand(bytes);
            let job = DeviceJob { host, file, bytes, what: Task::Writeback };
            self.submit_device("writeback", demand, job);
            return;
        }
        self.arm_writeback(host);
    }

    /// A host ended: nobody waits for its jobs any more. What they took along was never made durable.
    pub(crate) fn drop_device_jobs(&mut self, device: usize, host: usize) {
        // What is complete by now is done, also for a host that dies in this very moment.
        self.pump_device(device);
        let now = self.now();
        let d = &mut self.devices[device];
        let dropped = d.share.drop_keys(now, |(owner, ..)| owner == host);
        let jobs: Vec<DeviceJob> = dropped.iter().filter_map(|id| d.jobs.remove(id)).collect();
        assert!(d.jobs.values().all(|job| job.host != host), "a job outlived its host");
        for job in jobs {
            self.hosts[host].cache.landed(job.file, job.bytes);
        }
        self.pump_device(device);
    }

    pub(crate) fn stall_disk(&mut self, host: usize, line: usize) {
        let now = self.now();
        let d = &mut self.devices[self.hosts[host].device];
        d.stalls += 1;
        d.stalled_by = line;
        d.share.freeze(now);
        self.effects[line] += d.jobs.len() as u64;
        if d.stalls == 1 {
            d.stalled_at = Some(now);
            self.outbox.push((host, KernelEvent::DiskStalled));
        }
    }

    pub(crate) fn unstall_disk(&mut self, host: usize) {
        let now = self.now();
        let device = self.hosts[host].device;
        let d = &mut self.devices[device];
        if d.stalls == 0 {
            return;
        }
        d.stalls -= 1;
        d.share.thaw(now);
        if d.stalls == 0 {
            d.armed = None;
            let since = d.stalled_at.take().unwrap_or(now);
            self.outbox.push((host, KernelEvent::DiskGoesOn { ns: now - since }));
        }
        self.pump_device(device);
    }
}
