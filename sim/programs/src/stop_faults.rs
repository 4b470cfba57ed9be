//! The command that `ANTITHESIS_STOP_FAULTS` names in a container. Its argument is the number of seconds
//! for which all faults stop. Source: antithesis.com, "Pausing faults".
//!
//! An image may have no shell, so the command is an executable that only exits. The simulator acts on
//! its `execve`.

use std::time::Duration;

use host::NoteKind;

use crate::abi::{Errno, SysResult};
use crate::context::Context;
use crate::vfs::path::Place;

pub const PATH: &str = "/run/antithesis/stop_faults";

pub fn variable() -> String {
    format!("ANTITHESIS_STOP_FAULTS={PATH}")
}

/// A static ELF file with one segment. Source: elf(5).
pub fn executable() -> Vec<u8> {
    const BASE: u64 = 0x40_0000;
    const HEADER_BYTES: u16 = 64;
    const SEGMENT_HEADER_BYTES: u16 = 56;
    /// `xor edi, edi; mov eax, SYS_exit_group; syscall`.
    const CODE: [u8; 9] = [0x31, 0xff, 0xb8, 231, 0, 0, 0, 0x0f, 0x05];
    let code_offset = u64::from(HEADER_BYTES + SEGMENT_HEADER_BYTES);
    let size = code_offset + CODE.len() as u64;
    let mut file = b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0".to_vec();
    file.extend([libc::ET_EXEC, libc::EM_X86_64].map(u16::to_le_bytes).concat());
    file.extend(libc::EV_CURRENT.to_le_bytes());
    // The entry point, the offsets of the segment and section headers, and the flags.
    file.extend([BASE + code_offset, HEADER_BYTES.into(), 0].map(u64::to_le_bytes).concat());
    file.extend(0u32.to_le_bytes());
    file.extend([HEADER_BYTES, SEGMENT_HEADER_BYTES, 1, 0, 0, 0].map(u16::to_le_bytes).concat());
    file.extend([libc::PT_LOAD, libc::PF_R | libc::PF_X].map(u32::to_le_bytes).concat());
    // The segment's offset, its two addresses, its two sizes and its alignment.
    file.extend([0, BASE, BASE, size, size, 0x1000].map(u64::to_le_bytes).concat());
    file.extend(CODE);
    file
}

/// Stops the faults if `place` is the command.
pub fn on_exec(ctx: &Context, place: &Place, args: &[Vec<u8>]) -> SysResult {
    let host = &ctx.machine.host;
    let is_command =
        ctx.machine.vfs.container.is_some() && place.path.ends_with("antithesis/stop_faults");
    if !is_command {
        return Ok(());
    }
    let seconds = args.get(1).and_then(|text| str::from_utf8(text).ok()?.parse().ok());
    let Some(duration) = seconds.and_then(|it| Duration::try_from_secs_f64(it).ok()) else {
        host.note(
            NoteKind::Hint,
            "`$ANTITHESIS_STOP_FAULTS` needs a number of seconds as its argument",
        );
        return Err(Errno::EINVAL);
    };
    host.raw_backend().supervision().inspect(|supervision| supervision.pause_faults(duration));
    Ok(())
}
