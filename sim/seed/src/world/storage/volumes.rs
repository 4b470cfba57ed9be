//! Maps files to devices. Each host has a first device, which the nodes may share
//! (`profile.disk_devices`). A path under `volumes/NAME/` is on an additional device with the same
//! profile constants.
//!
//! Not modelled: a separate dirty limit, capacity and directory for each device (a host has one of
//! each); additional devices that are shared between hosts.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Error, ErrorKind, Result};
use std::ops::{Index, IndexMut};

use hardware::files::FileNo;
use hardware::profile::DeviceSharing;

use super::device::BlockDevice;
use crate::world::env::Env;

/// All devices, by index.
#[derive(Default)]
pub(super) struct DeviceTable {
    devices: Vec<BlockDevice>,
    lanes_per_device: u64,
    /// The first device of each host.
    first_devices: Vec<usize>,
    /// The additional devices, by host and volume name.
    additional_devices: BTreeMap<(usize, String), usize>,
    /// The device of each file that is on an additional device.
    device_by_file: BTreeMap<(usize, FileNo), usize>,
}

fn volume_of(path: &str) -> Option<&str> {
    path.strip_prefix("volumes/")?.split_once('/').map(|(volume, _)| volume)
}

/// Fails with `EXDEV` if the paths are on different devices.
pub(super) fn check_same_volume(from: &str, to: &str) -> Result<()> {
    if volume_of(from) != volume_of(to) {
        return Err(Error::new(ErrorKind::CrossesDevices, format!("`{from}` to `{to}`")));
    }
    Ok(())
}

impl DeviceTable {
    pub fn new(env: &mut Env) -> DeviceTable {
        let hardware = &env.profile.hardware;
        let mut volumes =
            DeviceTable { lanes_per_device: hardware.disk_lanes, ..DeviceTable::default() };
        for host in 0..env.hosts.len() {
            let is_shared =
                hardware.disk_devices == DeviceSharing::Shared && env.hosts.is_node(host);
            if host == 0 || !is_shared {
                env.series.add_device((!is_shared).then_some(host), "", volumes.lanes_per_device);
                volumes.devices.push(BlockDevice::new(volumes.lanes_per_device));
            }
            volumes.first_devices.push(volumes.devices.len() - 1);
        }
        volumes
    }

    /// Records the device of a file that was opened as `path`.
    pub(crate) fn assign_device(&mut self, env: &mut Env, host: usize, path: &str, file: FileNo) {
        let Some(volume) = volume_of(path) else { return };
        let device =
            self.additional_devices.entry((host, volume.to_string())).or_insert_with(|| {
                env.series.add_device(Some(host), volume, self.lanes_per_device);
                self.devices.push(BlockDevice::new(self.lanes_per_device));
                self.devices.len() - 1
            });
        self.device_by_file.insert((host, file), *device);
    }

    /// Gives `host` the first device of `owner`.
    pub fn share(&mut self, host: usize, owner: usize) {
        self.first_devices[host] = self.first_devices[owner];
    }

    pub(crate) fn first_device(&self, host: usize) -> usize {
        self.first_devices[host]
    }

    /// Returns the device that holds a file. The directory (file 0) is on the first device.
    pub(crate) fn device_of_file(&self, host: usize, file: FileNo) -> usize {
        self.device_by_file.get(&(host, file)).copied().unwrap_or(self.first_devices[host])
    }

    pub(crate) fn devices_of_host(&self, host: usize) -> BTreeSet<usize> {
        let additional =
            self.additional_devices.range((host, String::new())..(host + 1, String::new()));
        additional.map(|(_, device)| *device).chain([self.first_devices[host]]).collect()
    }
}

impl Index<usize> for DeviceTable {
    type Output = BlockDevice;

    fn index(&self, device: usize) -> &BlockDevice {
        &self.devices[device]
    }
}

impl IndexMut<usize> for DeviceTable {
    fn index_mut(&mut self, device: usize) -> &mut BlockDevice {
        &mut self.devices[device]
    }
}
