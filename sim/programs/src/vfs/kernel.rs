//! The kernel's state for open files. Containers that share a volume run on one kernel, so their locks,
//! mappings, futexes, FIFOs, sockets and watches work across them. Any other host has a separate kernel.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::rc::{Rc, Weak};

use filesystem::device::SharedFileSystem;

use super::locks::LockTable;
use super::mappings::Mappings;
use super::mount::Superblock;
use super::{DISK_DEVICE, FIRST_FREE_DEVICE};
use crate::fd::Fifos;
use crate::machine::Machine;
use crate::net::SocketFiles;
use crate::sched::futex::Waiters;

thread_local! {
    /// The kernels that another container can join. Each run has a new thread.
    static SHARED: RefCell<Vec<Weak<Kernel>>> = RefCell::default();
}

/// It lasts while any of its machines runs.
pub struct Kernel {
    pub(super) disk: Rc<Superblock>,
    pub(super) locks: Rc<LockTable>,
    pub(super) mappings: Rc<Mappings>,
    /// The threads that wait on a futex in a shared mapping.
    pub futex_waiters: Rc<Waiters>,
    pub fifos: Fifos,
    pub socket_files: Rc<SocketFiles>,
    /// As in Docker, a named tmpfs is emptied when its last container stops.
    named_tmpfs: RefCell<BTreeMap<String, Weak<Superblock>>>,
    machines: RefCell<Vec<Weak<Machine>>>,
    next_device: Cell<u64>,
}

impl Kernel {
    pub(super) fn new(disk: SharedFileSystem) -> Rc<Kernel> {
        Rc::new(Kernel {
            disk: Superblock::new(DISK_DEVICE, disk),
            locks: Rc::default(),
            mappings: Rc::default(),
            futex_waiters: Rc::default(),
            fifos: Fifos::default(),
            socket_files: Rc::default(),
            named_tmpfs: RefCell::default(),
            machines: RefCell::default(),
            next_device: Cell::new(FIRST_FREE_DEVICE),
        })
    }

    /// The kernel that has mounted `disk`, or a new one. A power loss replaces the disk's file system,
    /// and with it the kernel.
    pub(super) fn shared(disk: SharedFileSystem) -> Rc<Kernel> {
        SHARED.with_borrow_mut(|kernels| {
            kernels.retain(|kernel| kernel.strong_count() > 0);
            let running =
                kernels.iter().filter_map(Weak::upgrade).find(|it| it.disk.files.is(&disk));
            running.unwrap_or_else(|| {
                let kernel = Kernel::new(disk);
                kernels.push(Rc::downgrade(&kernel));
                kernel
            })
        })
    }

    pub fn add_machine(&self, machine: &Rc<Machine>) {
        let mut machines = self.machines.borrow_mut();
        machines.retain(|other| other.strong_count() > 0);
        machines.push(Rc::downgrade(machine));
    }

    pub(super) fn machines(&self) -> Vec<Rc<Machine>> {
        self.machines.borrow().iter().filter_map(Weak::upgrade).collect()
    }

    /// An unused value for `st_dev`.
    pub(super) fn allocate_device(&self) -> u64 {
        self.next_device.replace(self.next_device.get() + 1)
    }

    /// The tmpfs called `name`. It is created if no container has it, or if it has no name.
    pub(super) fn tmpfs(
        &self,
        name: Option<&str>,
        create: impl FnOnce() -> io::Result<SharedFileSystem>,
    ) -> io::Result<Rc<Superblock>> {
        if let Some(mounted) = name.and_then(|name| self.named_tmpfs.borrow().get(name)?.upgrade())
        {
            return Ok(mounted);
        }
        let superblock = Superblock::new(self.allocate_device(), create()?);
        self.named_tmpfs
            .borrow_mut()
            .extend(name.map(|it| (it.into(), Rc::downgrade(&superblock))));
        Ok(superblock)
    }
}
