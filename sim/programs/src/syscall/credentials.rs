//! Syscalls that read and change users, groups and capabilities.
//!
//! A host without an image has a single user. Changes succeed there without an effect, so that a
//! server whose configuration names its production user still starts.

use super::argument::Out;
use super::process::process_or_self;
use crate::abi::{Errno, PrctlOption as Op, Ptr, SysResult};
use crate::context::Context;
use crate::process::credentials::{Capability, Credentials, Ids, LAST_CAPABILITY};

/// `NGROUPS_MAX`.
const GROUPS_MAX: usize = 65_536;
/// `_LINUX_CAPABILITY_VERSION_1` to `3`. The first has 32 capabilities.
const CAPABILITY_VERSIONS: [u32; 3] = [0x1998_0330, 0x2007_1026, 0x2008_0522];

#[derive(Clone, Copy)]
enum IdKind {
    User,
    Group,
}

fn change(ctx: &Context, change: impl FnOnce(&mut Credentials) -> SysResult) -> SysResult {
    if ctx.machine.vfs.container.is_none() {
        return Ok(());
    }
    change(&mut ctx.process().credentials.borrow_mut())
}

/// `new_ids` gets the old ids, and whether the caller may choose any. `None` means `EPERM`.
fn change_ids(
    ctx: &Context,
    kind: IdKind,
    new_ids: impl FnOnce(Ids, bool) -> Option<Ids>,
) -> SysResult {
    change(ctx, |it| {
        match kind {
            IdKind::User => {
                it.set_user(new_ids(it.user, it.has(Capability::Setuid)).ok_or(Errno::EPERM)?)
            }
            IdKind::Group => {
                it.group = new_ids(it.group, it.has(Capability::Setgid)).ok_or(Errno::EPERM)?
            }
        }
        Ok(())
    })
}

/// An argument of -1 leaves an id as it is.
fn id_or(id: i32, old: u32) -> u32 {
    if id == -1 { old } else { id as u32 }
}

fn set_id(ctx: &Context, kind: IdKind, id: u32) -> SysResult {
    if id == u32::MAX {
        return Err(Errno::EINVAL);
    }
    change_ids(ctx, kind, |old, is_privileged| {
        let new = Ids { effective: id, file_system: id, ..old };
        if is_privileged {
            return Some(Ids { real: id, saved: id, ..new });
        }
        [old.real, old.saved].contains(&id).then_some(new)
    })
}

fn set_two_ids(ctx: &Context, kind: IdKind, new_real: i32, new_effective: i32) -> SysResult {
    change_ids(ctx, kind, |old, is_privileged| {
        let real = id_or(new_real, old.real);
        let effective = id_or(new_effective, old.effective);
        let saves = new_real != -1 || new_effective != -1 && effective != old.real;
        let saved = if saves { effective } else { old.saved };
        let is_own = [old.real, old.effective].contains(&real) && old.contains(effective);
        (is_privileged || is_own).then_some(Ids { real, effective, saved, file_system: effective })
    })
}

fn set_three_ids(ctx: &Context, kind: IdKind, [real, effective, saved]: [i32; 3]) -> SysResult {
    change_ids(ctx, kind, |old, is_privileged| {
        let real = id_or(real, old.real);
        let effective = id_or(effective, old.effective);
        let saved = id_or(saved, old.saved);
        let is_own = [real, effective, saved].into_iter().all(|id| old.contains(id));
        (is_privileged || is_own).then_some(Ids { real, effective, saved, file_system: effective })
    })
}

/// It never reports an error.
fn set_file_system_id(ctx: &Context, kind: IdKind, id: i32) -> SysResult {
    change_ids(ctx, kind, |old, is_privileged| {
        let file_system = id_or(id, old.file_system);
        Some(if is_privileged || old.contains(file_system) {
            Ids { file_system, ..old }
        } else {
            old
        })
    })
}

pub fn setuid(ctx: &Context, uid: u32) -> SysResult {
    set_id(ctx, IdKind::User, uid)
}

pub fn setgid(ctx: &Context, gid: u32) -> SysResult {
    set_id(ctx, IdKind::Group, gid)
}

pub fn setreuid(ctx: &Context, ruid: i32, euid: i32) -> SysResult {
    set_two_ids(ctx, IdKind::User, ruid, euid)
}

pub fn setregid(ctx: &Context, rgid: i32, egid: i32) -> SysResult {
    set_two_ids(ctx, IdKind::Group, rgid, egid)
}

pub fn setresuid(ctx: &Context, ruid: i32, euid: i32, suid: i32) -> SysResult {
    set_three_ids(ctx, IdKind::User, [ruid, euid, suid])
}

pub fn setresgid(ctx: &Context, rgid: i32, egid: i32, sgid: i32) -> SysResult {
    set_three_ids(ctx, IdKind::Group, [rgid, egid, sgid])
}

pub fn setfsuid(ctx: &Context, fsuid: i32) -> SysResult<u32> {
    let old = ctx.credentials().user.file_system;
    set_file_system_id(ctx, IdKind::User, fsuid).map(|()| old)
}

pub fn setfsgid(ctx: &Context, fsgid: i32) -> SysResult<u32> {
    let old = ctx.credentials().group.file_system;
    set_file_system_id(ctx, IdKind::Group, fsgid).map(|()| old)
}

pub fn getuid(ctx: &Context) -> SysResult<u32> {
    Ok(ctx.credentials().user.real)
}

pub fn geteuid(ctx: &Context) -> SysResult<u32> {
    Ok(ctx.credentials().user.effective)
}

pub fn getgid(ctx: &Context) -> SysResult<u32> {
    Ok(ctx.credentials().group.real)
}

pub fn getegid(ctx: &Context) -> SysResult<u32> {
    Ok(ctx.credentials().group.effective)
}

fn write_ids(ctx: &Context, ids: Ids, outputs: [Out<u32>; 3]) -> SysResult {
    let mut pairs = outputs.into_iter().zip([ids.real, ids.effective, ids.saved]);
    pairs.try_for_each(|(output, id)| ctx.memory().write(output.0, id))
}

pub fn getresuid(ctx: &Context, ruid: Out<u32>, euid: Out<u32>, suid: Out<u32>) -> SysResult {
    write_ids(ctx, ctx.credentials().user, [ruid, euid, suid])
}

pub fn getresgid(ctx: &Context, rgid: Out<u32>, egid: Out<u32>, sgid: Out<u32>) -> SysResult {
    write_ids(ctx, ctx.credentials().group, [rgid, egid, sgid])
}

pub fn getgroups(ctx: &Context, size: i32, list: Out<u32>) -> SysResult<usize> {
    let groups = &ctx.credentials().supplementary_groups;
    if size != 0 && size < groups.len() as i32 {
        return Err(Errno::EINVAL);
    }
    for (index, gid) in groups.iter().enumerate().take(size as usize) {
        ctx.memory().write(list.0.element(index), *gid)?;
    }
    Ok(groups.len())
}

pub fn setgroups(ctx: &Context, size: u32, list: Ptr<u32>) -> SysResult {
    change(ctx, |credentials| {
        credentials.require(Capability::Setgid)?;
        let count = Some(size as usize).filter(|it| *it <= GROUPS_MAX).ok_or(Errno::EINVAL)?;
        let groups = (0..count).map(|index| ctx.memory().read(list.element(index)));
        credentials.supplementary_groups = groups.collect::<SysResult<_>>()?;
        credentials.supplementary_groups.sort_unstable();
        Ok(())
    })
}

/// The number of 32-bit words in each set. For an unknown version, the header gets the current one.
fn capability_word_count(ctx: &Context, header: Ptr<u32>) -> SysResult<usize> {
    let version = ctx.memory().read(header)?;
    match CAPABILITY_VERSIONS.iter().position(|known| *known == version) {
        Some(0) => Ok(1),
        Some(_) => Ok(2),
        None => ctx.memory().write(header, CAPABILITY_VERSIONS[2]).and(Err(Errno::EINVAL)),
    }
}

pub fn capget(ctx: &Context, hdrp: Ptr<u32>, datap: Out<u32>) -> SysResult {
    let word_count = match capability_word_count(ctx, hdrp) {
        // The caller asks only for the version.
        Ok(_) | Err(Errno::EINVAL) if datap.0.is_null() => return Ok(()),
        result => result?,
    };
    let tid = ctx.memory().read(hdrp.element(1))?;
    let pid = ctx.machine.scheduler.thread(tid).map_or(tid, |thread| thread.process.pid);
    let Credentials { effective, permitted, inheritable, .. } =
        *process_or_self(ctx, pid)?.credentials.borrow();
    let sets = [effective, permitted, inheritable];
    (0..3 * word_count).try_for_each(|index| {
        ctx.memory().write(datap.0.element(index), (sets[index % 3] >> (index / 3 * 32)) as u32)
    })
}

pub fn capset(ctx: &Context, hdrp: Ptr<u32>, datap: Ptr<u32>) -> SysResult {
    let mut sets = [0_u64; 3];
    for index in 0..3 * capability_word_count(ctx, hdrp)? {
        sets[index % 3] |= u64::from(ctx.memory().read(datap.element(index))?) << (index / 3 * 32);
    }
    let [effective, permitted, inheritable] = sets.map(|set| set & ((2 << LAST_CAPABILITY) - 1));
    change(ctx, |it| {
        let addable =
            if it.has(Capability::Setpcap) { it.bounding } else { it.bounding & it.permitted };
        if effective & !permitted != 0
            || permitted & !it.permitted != 0
            || inheritable & !(it.inheritable | addable) != 0
        {
            return Err(Errno::EPERM);
        }
        it.effective = effective;
        it.permitted = permitted;
        it.inheritable = inheritable;
        it.ambient &= permitted & inheritable;
        Ok(())
    })
}

/// The operations of `prctl` on the bounding set and the ambient set.
pub(super) fn control_capabilities(ctx: &Context, op: Op, arg2: u64, arg3: u64) -> SysResult<u64> {
    let number = if op == Op::PR_CAP_AMBIENT { arg3 } else { arg2 };
    let bit = (number <= LAST_CAPABILITY).then(|| 1 << number).ok_or(Errno::EINVAL)?;
    match (op, arg2 as i32) {
        (Op::PR_CAPBSET_READ, _) => return Ok((ctx.credentials().bounding & bit != 0).into()),
        (Op::PR_CAPBSET_DROP, _) => {
            change(ctx, |it| it.require(Capability::Setpcap).map(|()| it.bounding &= !bit))?
        }
        (_, libc::PR_CAP_AMBIENT_IS_SET) => {
            return Ok((ctx.credentials().ambient & bit != 0).into());
        }
        (_, action) => change(ctx, |it| {
            it.ambient = match action {
                libc::PR_CAP_AMBIENT_CLEAR_ALL => 0,
                libc::PR_CAP_AMBIENT_LOWER => it.ambient & !bit,
                libc::PR_CAP_AMBIENT_RAISE if it.permitted & it.inheritable & bit != 0 => {
                    it.ambient | bit
                }
                libc::PR_CAP_AMBIENT_RAISE => return Err(Errno::EPERM),
                _ => return Err(Errno::EINVAL),
            };
            Ok(())
        })?,
    }
    Ok(0)
}
