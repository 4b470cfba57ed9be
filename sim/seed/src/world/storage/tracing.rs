//! Tells the series what is on a disk, and the tracer of critical paths what its requests wait for.

use hardware::files::FileNo;
use host::backend::Ticket;
use performance::critical_path::Wait;
use performance::series::name_pattern;

use super::Storage;
use super::device::DeviceJob;
use super::disk::HostDisk;
use crate::Time;
use crate::world::env::Env;

impl HostDisk {
    /// Passes the changes to files on to the series. Call it after anything that can take space, and
    /// before that space can be freed again.
    #[inline]
    pub fn report_usage(&self, env: &mut Env) {
        if env.hosts.is_node(self.host) {
            env.series.on_files(env.scheduler.now(), self.host, &mut self.files());
        }
    }

    /// The kind of a file. A directory ends in `/`.
    fn kind_of(&self, file: FileNo) -> String {
        let files = self.files();
        let Some(inode) = files.tree().get(file) else { return String::new() };
        let name = files.tree().name_of(file).map(|name| name_pattern(&name));
        name.unwrap_or_default() + if inode.is_directory() { "/" } else { "" }
    }

    /// Says how long a new request for `file` takes if it has the disk to itself.
    #[inline]
    pub(super) fn trace_service<const N: usize>(
        &self,
        env: &Env,
        ticket: Ticket,
        file: FileNo,
        service: [(Wait, Time); N],
    ) {
        env.trace(|tracer| {
            let kind = self.kind_of(file);
            service.into_iter().for_each(|(wait, ns)| tracer.add_service(ticket, wait, &kind, ns));
        });
    }

    /// Says that a fault is why `job` has taken longer.
    pub(super) fn trace_fault(&self, env: &Env, job: &DeviceJob) {
        if let Some(ticket) = job.kind.ticket() {
            env.trace(|tracer| tracer.set_rest(ticket, Wait::DiskFault, &self.kind_of(job.file)));
        }
    }
}

impl Storage {
    /// Names the largest other job at the device as what `job` waits for.
    #[inline]
    pub(super) fn trace_queue(&self, env: &Env, device: usize, job: &DeviceJob) {
        env.trace(|tracer| {
            let largest = self.device_table[device].jobs().max_by_key(|other| other.dirty_bytes);
            if let Some((ticket, other)) = job.kind.ticket().zip(largest) {
                tracer.set_rest(
                    ticket,
                    Wait::DiskQueue,
                    &self.disks[other.host].kind_of(other.file),
                );
            }
        });
    }
}
