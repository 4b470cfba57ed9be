//! Emulates the instructions whose results differ between runs.
//!
//! The kernel makes `rdtsc` and `rdtscp` fault. Few CPUs can do that for `cpuid`, and none for
//! `rdrand`, `rdseed` and `rdpid`, so these are replaced by `int3` when their file is mapped. Code
//! that is generated at run time is not patched.

use std::arch::x86_64::{__cpuid_count, CpuidResult};
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use iced_x86::{Instruction, Mnemonic, Register};

use super::sys::{self, Registers};
use super::{CodeScan, Memory, Tracee};
use crate::abi::{Ptr, Signal};

pub const INT3: u8 = 0xcc;
const CARRY_FLAG: u64 = 1;
/// CF, PF, AF, ZF, SF and OF.
pub const STATUS_FLAGS: u64 = 0x8d5;

/// The patched instructions of an address space, by address.
#[derive(Clone, Default)]
pub struct Patches(BTreeMap<u64, Patch>);

#[derive(Clone, Copy)]
struct Patch {
    instruction: Instruction,
    original_byte: u8,
}

impl Patches {
    /// Patches a private mapping of a scanned file, which starts at `offset` in the file.
    pub fn apply(
        &mut self,
        memory: Memory,
        scan: &CodeScan,
        mapping: Range<u64>,
        offset: u64,
    ) -> io::Result<()> {
        self.0.retain(|address, _| !mapping.contains(address));
        let mapped = scan.instructions.range(offset..offset + (mapping.end - mapping.start));
        let mut addresses = Vec::new();
        for (at, &instruction) in mapped {
            let address = mapping.start + (at - offset);
            let original_byte = memory.read(Ptr::new(address)).unwrap_or(INT3);
            self.0.insert(address, Patch { instruction, original_byte });
            addresses.push(address);
        }
        memory.patch(addresses.into_iter().map(|address| (address, [INT3])))
    }

    /// The byte of the program that a patch at `address` has replaced.
    pub fn original_byte(&self, address: u64) -> Option<u8> {
        self.0.get(&address).map(|patch| patch.original_byte)
    }
}

/// An instruction at which a thread has trapped.
pub struct Trap {
    instruction: Instruction,
    /// The registers, with `rip` after the instruction.
    registers: Registers,
}

impl Trap {
    /// Recognises the cause of `signal`. Returns `None` if the signal is meant for the program.
    pub fn recognise(
        tracee: &Tracee,
        signal: Signal,
        patches: &Patches,
    ) -> io::Result<Option<Trap>> {
        let may_be_trap = matches!(signal, Signal::SIGSEGV | Signal::SIGTRAP);
        if !may_be_trap || sys::signal_info(tracee.host_tid)?.si_code != libc::SI_KERNEL {
            return Ok(None);
        }
        let mut registers = tracee.registers()?;
        let found = if signal == Signal::SIGTRAP {
            registers.rip -= 1;
            patches.0.get(&registers.rip).map(|patch| patch.instruction)
        } else {
            let instruction = decode(Memory(tracee.host_tid), registers.rip);
            Some(instruction).filter(|i| matches!(i.mnemonic(), Mnemonic::Rdtsc | Mnemonic::Rdtscp))
        };
        Ok(found.map(|instruction| {
            registers.rip += instruction.len() as u64;
            Trap { instruction, registers }
        }))
    }

    pub fn address(&self) -> u64 {
        self.registers.rip - self.instruction.len() as u64
    }

    /// Makes the thread continue at `address`, instead of after the instruction.
    pub fn continue_at(&mut self, address: u64) {
        self.registers.rip = address;
    }

    pub fn reads_clock(&self) -> bool {
        matches!(self.instruction.mnemonic(), Mnemonic::Rdtsc | Mnemonic::Rdtscp)
    }

    /// Completes the instruction. Every thread appears to run on CPU 0.
    pub fn emulate(
        self,
        tracee: &Tracee,
        time_stamp: impl FnOnce() -> u64,
        random: impl FnOnce() -> u64,
    ) -> io::Result<()> {
        let Trap { instruction, registers: mut r } = self;
        match instruction.mnemonic() {
            Mnemonic::Cpuid => {
                let result = stable_cpuid(r.rax as u32, r.rcx as u32);
                [r.rax, r.rbx, r.rcx, r.rdx] =
                    [result.eax, result.ebx, result.ecx, result.edx].map(u64::from);
            }
            Mnemonic::Rdrand | Mnemonic::Rdseed => {
                write_register(&mut r, instruction.op0_register(), random());
                r.eflags = r.eflags & !STATUS_FLAGS | CARRY_FLAG;
            }
            Mnemonic::Rdpid => write_register(&mut r, instruction.op0_register(), 0),
            rdtsc_or_rdtscp => {
                let ticks = time_stamp();
                r.rax = ticks & 0xffff_ffff;
                r.rdx = ticks >> 32;
                if rdtsc_or_rdtscp == Mnemonic::Rdtscp {
                    r.rcx = 0;
                }
            }
        }
        sys::set_registers(tracee.host_tid, &r)
    }
}

/// The real CPU's answer, without the identity of the core and the number of cores. It also hides
/// `rdrand`, `rdseed` and `rdpid`, so that generated code does not use them. Source: Intel SDM volume
/// 2A, "CPUID"; AMD APM volume 3, appendix E.
fn stable_cpuid(leaf: u32, subleaf: u32) -> CpuidResult {
    let mut result = __cpuid_count(leaf, subleaf);
    match (leaf, subleaf) {
        (1, _) => {
            const APIC_ID_AND_COUNT: u32 = 0xffff << 16;
            const HAS_SEVERAL_THREADS: u32 = 1 << 28;
            const RDRAND: u32 = 1 << 30;
            result.ebx = result.ebx & !APIC_ID_AND_COUNT | 1 << 16;
            result.edx &= !HAS_SEVERAL_THREADS;
            result.ecx &= !RDRAND;
        }
        (7, 0) => {
            const RDSEED: u32 = 1 << 18;
            const RDPID: u32 = 1 << 22;
            result.ebx &= !RDSEED;
            result.ecx &= !RDPID;
        }
        // The numbers of the cores, and of the threads that share a cache.
        (4 | 0x8000_001d, _) => result.eax &= (1 << 14) - 1,
        (0x8000_0008, _) => result.ecx &= !0xf0ff,
        // Each level of the topology has one thread, with the id 0.
        (0xb | 0x1f | 0x8000_0026, _) => {
            result.eax &= !0x1f;
            result.ebx = (result.ebx & 0xffff).min(1);
            result.edx = 0;
        }
        // The kind of core in a hybrid CPU.
        (0x1a, _) => result.eax = 0,
        // The ids and numbers of threads, cores and nodes.
        (0x8000_001e, _) => [result.eax, result.ebx, result.ecx] = [0; 3],
        _ => {}
    }
    result
}

/// The vendor of the real CPU, and a hash of its model and features as programs see them.
pub fn cpu_name() -> String {
    let words = |it: CpuidResult| [it.eax, it.ebx, it.ecx, it.edx];
    let [_, first, third, second] = words(stable_cpuid(0, 0));
    let vendor = [first, second, third].map(u32::to_le_bytes).concat();
    let vendor: String =
        vendor.into_iter().map(char::from).filter(char::is_ascii_alphanumeric).collect();
    // The last register of leaf 7 has mitigations, which change with the microcode.
    let features = [&words(stable_cpuid(1, 0))[..], &words(stable_cpuid(7, 0))[..3]].concat();
    let hash = xxhash_rust::xxh3::xxh3_64(bytemuck::cast_slice(&features));
    format!("{vendor}-{:04x}", hash as u16)
}

/// Decodes the instruction at `address`. It is invalid if the address is not mapped.
pub fn decode(memory: Memory, address: u64) -> Instruction {
    let mut code = [0; 15];
    let len = memory.read_into(address, &mut code);
    iced_x86::Decoder::with_ip(64, &code[..len], address, iced_x86::DecoderOptions::NONE).decode()
}

/// The general-purpose registers, in the order of their encodings.
pub fn general_registers(r: &mut Registers) -> [&mut u64; 16] {
    [
        &mut r.rax, &mut r.rcx, &mut r.rdx, &mut r.rbx, &mut r.rsp, &mut r.rbp, &mut r.rsi,
        &mut r.rdi, &mut r.r8, &mut r.r9, &mut r.r10, &mut r.r11, &mut r.r12, &mut r.r13,
        &mut r.r14, &mut r.r15,
    ]
}

/// The values of the general-purpose registers.
pub fn register_values(mut registers: Registers) -> [u64; 16] {
    general_registers(&mut registers).map(|value| *value)
}

/// Writes a register of 16, 32 or 64 bits as an instruction would.
fn write_register(registers: &mut Registers, register: Register, value: u64) {
    let full = &mut *general_registers(registers)[register.full_register().number()];
    *full = match register.size() {
        2 => *full & !0xffff | value & 0xffff,
        4 => value & 0xffff_ffff,
        _ => value,
    };
}
