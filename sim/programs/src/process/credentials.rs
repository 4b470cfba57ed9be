//! The users, groups and capabilities of a process. They exist only in the simulated kernel: the real
//! process keeps the ids of the simulator. Source: credentials(7), capabilities(7).
//!
//! The threads of a process share them, as the C libraries and Go make them do on Linux.

use filesystem::Attributes;

use crate::abi::{AccessMode, Errno, SysResult, USER_ID};

/// The capabilities that the simulated kernel checks, with their numbers.
#[derive(Clone, Copy)]
pub enum Capability {
    Chown = 0,
    DacOverride = 1,
    Fowner = 3,
    Fsetid = 4,
    Kill = 5,
    Setgid = 6,
    Setuid = 7,
    Setpcap = 8,
    SysChroot = 18,
}

/// `CAP_LAST_CAP`.
pub const LAST_CAPABILITY: u64 = 40;
/// The bounding set of a Docker container.
const CONTAINER_CAPABILITIES: u64 = 0xa804_25fb;

/// The uids or the gids of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ids {
    pub real: u32,
    pub effective: u32,
    pub saved: u32,
    pub file_system: u32,
}

impl Ids {
    fn all(id: u32) -> Ids {
        Ids { real: id, effective: id, saved: id, file_system: id }
    }

    pub fn contains(self, id: u32) -> bool {
        [self.real, self.effective, self.saved].contains(&id)
    }
}

#[derive(Clone, Debug)]
pub struct Credentials {
    pub user: Ids,
    pub group: Ids,
    pub supplementary_groups: Vec<u32>,
    pub effective: u64,
    pub permitted: u64,
    pub inheritable: u64,
    pub bounding: u64,
    pub ambient: u64,
    /// `PR_SET_KEEPCAPS`.
    pub keeps_capabilities: bool,
}

/// The user of a host without an image.
impl Default for Credentials {
    fn default() -> Credentials {
        Credentials::new(USER_ID, USER_ID, Vec::new())
    }
}

impl Credentials {
    pub fn new(uid: u32, gid: u32, supplementary_groups: Vec<u32>) -> Credentials {
        let permitted = if uid == 0 { CONTAINER_CAPABILITIES } else { 0 };
        Credentials {
            user: Ids::all(uid),
            group: Ids::all(gid),
            supplementary_groups,
            effective: permitted,
            permitted,
            inheritable: 0,
            bounding: CONTAINER_CAPABILITIES,
            ambient: 0,
            keeps_capabilities: false,
        }
    }

    pub fn has(&self, capability: Capability) -> bool {
        let is_for_files = (capability as u8) < Capability::Kill as u8;
        // `setfsuid` makes root give up the capabilities for files.
        let is_suspended = is_for_files && self.user.effective == 0 && self.user.file_system != 0;
        self.effective & 1 << capability as u8 != 0 && !is_suspended
    }

    pub fn require(&self, capability: Capability) -> SysResult {
        if self.has(capability) { Ok(()) } else { Err(Errno::EPERM) }
    }

    pub fn is_in_group(&self, gid: u32) -> bool {
        gid == self.group.file_system || self.supplementary_groups.contains(&gid)
    }

    pub fn owns(&self, file: &Attributes) -> bool {
        file.uid == self.user.file_system || file.uid == crate::vfs::ANY_OWNER
    }

    pub fn require_ownership(&self, file: &Attributes) -> SysResult {
        if self.owns(file) { Ok(()) } else { self.require(Capability::Fowner) }
    }

    /// Source: path_resolution(7), "Permissions".
    pub fn check_access(
        &self,
        file: &Attributes,
        is_directory: bool,
        access: AccessMode,
    ) -> SysResult {
        let allowed = if self.has(Capability::DacOverride) {
            if is_directory || file.permissions & 0o111 != 0 { 0o7 } else { 0o6 }
        } else if self.owns(file) {
            file.permissions >> 6
        } else if self.is_in_group(file.gid) {
            file.permissions >> 3
        } else {
            file.permissions
        };
        if access.bits() & !allowed == 0 { Ok(()) } else { Err(Errno::EACCES) }
    }

    /// What `access` checks with: the real ids.
    pub fn of_real_user(&self) -> Credentials {
        Credentials {
            user: Ids::all(self.user.real),
            group: Ids::all(self.group.real),
            effective: if self.user.real == 0 { self.permitted } else { 0 },
            ..self.clone()
        }
    }

    /// Source: kill(2).
    pub fn may_signal(&self, target: &Credentials) -> bool {
        let is_same_user = |id: &u32| [target.user.real, target.user.saved].contains(id);
        self.has(Capability::Kill) || [self.user.real, self.user.effective].iter().any(is_same_user)
    }

    /// Source: capabilities(7), "Effect of user ID changes on capabilities".
    pub fn set_user(&mut self, new: Ids) {
        let old = std::mem::replace(&mut self.user, new);
        if old.contains(0) && !new.contains(0) {
            self.ambient = 0;
            if !self.keeps_capabilities {
                self.permitted = 0;
                self.effective = 0;
            }
        }
        match (old.effective, new.effective) {
            (0, 1..) => self.effective = 0,
            (1.., 0) => self.effective = self.permitted,
            _ => {}
        }
    }

    /// `file` is the executable, unless its set-id bits do not count. Files have no capabilities.
    pub fn on_exec(&mut self, file: Option<Attributes>) {
        let having = |bits| file.filter(|file| file.permissions & bits == bits);
        let uid = having(libc::S_ISUID).map_or(self.user.effective, |file| file.uid);
        let gid =
            having(libc::S_ISGID | libc::S_IXGRP).map_or(self.group.effective, |file| file.gid);
        self.user = Ids { real: self.user.real, ..Ids::all(uid) };
        self.group = Ids { real: self.group.real, ..Ids::all(gid) };
        if self.is_set_id() {
            self.ambient = 0;
        }
        let of_root = if self.user.contains(0) { self.inheritable | self.bounding } else { 0 };
        self.permitted = of_root | self.ambient;
        self.effective = if uid == 0 { self.permitted } else { self.ambient };
        self.keeps_capabilities = false;
    }

    pub fn is_set_id(&self) -> bool {
        self.user.real != self.user.effective || self.group.real != self.group.effective
    }
}
