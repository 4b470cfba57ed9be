//! The registers in the layout that gdb assumes for x86-64 Linux when a target describes none.
//! Source: gdb's features/i386/amd64-linux.xml.

use std::io;

use gdbstub::arch::{Arch, Registers};

use crate::tracer::{Tracee, sys};

/// Where `FXSAVE` stores the x87 registers, each in 16 bytes, and the SSE registers.
const X87_REGISTERS: std::ops::Range<usize> = 32..160;
const SSE_REGISTERS: std::ops::Range<usize> = 160..416;
const MXCSR: std::ops::Range<usize> = 24..28;
/// The bytes of the x87 control registers in `FXSAVE`, in gdb's order: fctrl, fstat, ftag, fiseg,
/// fioff, foseg, fooff and fop. The tag word is abridged.
const X87_CONTROL: [std::ops::Range<usize>; 8] =
    [0..2, 2..4, 4..5, 12..16, 8..12, 20..24, 16..20, 6..8];

pub enum Amd64Linux {}

impl Arch for Amd64Linux {
    type Usize = u64;
    type Registers = RegisterFile;
    type BreakpointKind = usize;
    type RegId = ();
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct RegisterFile {
    rip: u64,
    bytes: Vec<u8>,
}

impl RegisterFile {
    pub fn of(tracee: &Tracee) -> io::Result<RegisterFile> {
        let r = tracee.registers()?;
        let fxsave = sys::vector_registers(tracee.host_tid)?;
        let general = [
            r.rax, r.rbx, r.rcx, r.rdx, r.rsi, r.rdi, r.rbp, r.rsp, r.r8, r.r9, r.r10, r.r11,
            r.r12, r.r13, r.r14, r.r15, r.rip,
        ];
        let mut bytes = bytemuck::cast_slice(&general).to_vec();
        for value in [r.eflags, r.cs, r.ss, r.ds, r.es, r.fs, r.gs] {
            bytes.extend((value as u32).to_le_bytes());
        }
        bytes.extend(fxsave[X87_REGISTERS].chunks(16).flat_map(|register| &register[..10]));
        for range in X87_CONTROL {
            bytes.extend(fxsave[range].iter().copied().chain(std::iter::repeat(0)).take(4));
        }
        bytes.extend(&fxsave[SSE_REGISTERS]);
        bytes.extend(&fxsave[MXCSR]);
        bytes.extend(bytemuck::cast_slice(&[r.orig_rax, r.fs_base, r.gs_base]));
        Ok(RegisterFile { rip: r.rip, bytes })
    }
}

impl Registers for RegisterFile {
    type ProgramCounter = u64;

    fn pc(&self) -> u64 {
        self.rip
    }

    fn gdb_serialize(&self, write_byte: impl FnMut(Option<u8>)) {
        self.bytes.iter().copied().map(Some).for_each(write_byte);
    }

    /// Writes are refused afterwards, so their content does not matter.
    fn gdb_deserialize(&mut self, _: &[u8]) -> Result<(), ()> {
        Ok(())
    }
}
