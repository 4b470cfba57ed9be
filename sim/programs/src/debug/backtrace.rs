//! Unwinds a stopped thread's stack with `.eh_frame`, or with frame pointers where that is missing,
//! and names the frames from DWARF or the symbol table.

use std::collections::BTreeMap;

use addr2line::Loader;
use addr2line::gimli::{CfaRule, RegisterRule, UnwindContext};
use host::program::StackFrame;
use object::{Object, ObjectSymbol, SymbolKind};

use crate::abi::Ptr;
use crate::process::Thread;
use crate::tracer::elf::Elf;
use crate::tracer::{Memory, Registers, maps};

const FRAMES_MAX: usize = 32;

/// Register values by their DWARF numbers. Source: the x86-64 psABI.
type DwarfRegisters = [Option<u64>; 17];
const RBP: usize = 6;
const RSP: usize = 7;
const RIP: usize = 16;

/// Describes each frame, innermost first.
pub fn frames(thread: &Thread) -> Vec<StackFrame> {
    let Ok(r) = thread.tracee.registers() else { return Vec::new() };
    let memory = thread.process.memory();
    let mappings = maps::read(thread.process.host_pid);
    let mut files: BTreeMap<&str, (Vec<u8>, Option<Loader>)> = BTreeMap::new();
    let mut registers = Some(dwarf_registers(&r));
    let mut frames = Vec::new();
    while let Some(current) = registers.filter(|_| frames.len() < FRAMES_MAX) {
        let Some(rip) = current[RIP].filter(|rip| *rip != 0 || frames.is_empty()) else { break };
        // A return address is after the call, possibly in the next line or function.
        let address = if frames.is_empty() { rip } else { rip - 1 };
        let mapping = mappings.iter().find(|mapping| mapping.range.contains(&address));
        let code = mapping.filter(|mapping| mapping.is_file()).and_then(|mapping| {
            let path = &mapping.name;
            let load = || (std::fs::read(path).unwrap_or_default(), Loader::new(path).ok());
            let (bytes, debug_info) = &*files.entry(path).or_insert_with(load);
            let elf = Elf::parse(bytes)?;
            let address = elf.address_of_offset(mapping.offset_of(address))?;
            Some((
                describe(
                    &elf,
                    debug_info.as_ref(),
                    &thread.process.name_of_mapping(mapping),
                    address,
                ),
                unwind(&elf, address, &current, memory),
            ))
        });
        let (descriptions, caller) =
            code.unwrap_or((vec![StackFrame::Address(format!("{rip:#x}"))], None));
        registers = match caller {
            Some(caller) => Some(caller),
            // The thread has called a bad pointer, so the return address is on top of the stack.
            None if mapping.is_none() && frames.is_empty() => return_from_call(current, memory),
            None => follow_frame_pointer(&current, memory),
        };
        frames.extend(descriptions);
    }
    frames
}

fn dwarf_registers(r: &Registers) -> DwarfRegisters {
    [
        r.rax, r.rdx, r.rcx, r.rbx, r.rsi, r.rdi, r.rbp, r.rsp, r.r8, r.r9, r.r10, r.r11, r.r12,
        r.r13, r.r14, r.r15, r.rip,
    ]
    .map(Some)
}

/// The caller's registers, by the call frame information. Returns `None` if there is none.
fn unwind(
    elf: &Elf<'_>,
    address: u64,
    registers: &DwarfRegisters,
    memory: Memory,
) -> Option<DwarfRegisters> {
    let function = elf.function_at(address)?;
    if function.cie().is_signal_trampoline() {
        return interrupted_registers(registers[RSP]?, memory);
    }
    let mut context = UnwindContext::new();
    let row =
        function.unwind_info_for_address(&elf.eh_frame, &elf.bases, &mut context, address).ok()?;
    let CfaRule::RegisterAndOffset { register, offset } = row.cfa() else { return None };
    let frame_address = (*registers.get(usize::from(register.0))?)?.wrapping_add_signed(*offset);
    let mut caller = *registers;
    caller[RIP] = None;
    caller[RSP] = Some(frame_address);
    for (register, rule) in row.registers() {
        let Some(value) = caller.get_mut(usize::from(register.0)) else { continue };
        match rule {
            RegisterRule::Offset(offset) => {
                *value = memory.read(Ptr::new(frame_address.wrapping_add_signed(*offset))).ok()
            }
            RegisterRule::SameValue => {}
            _ => *value = None,
        }
    }
    Some(caller)
}

/// The registers in the `ucontext_t` of a signal frame.
fn interrupted_registers(context: u64, memory: Memory) -> Option<DwarfRegisters> {
    use libc::*;
    let saved = context + std::mem::offset_of!(ucontext_t, uc_mcontext) as u64;
    let saved: [u64; 17] = memory.read(Ptr::new(saved)).ok()?;
    let order = [
        REG_RAX, REG_RDX, REG_RCX, REG_RBX, REG_RSI, REG_RDI, REG_RBP, REG_RSP, REG_R8, REG_R9,
        REG_R10, REG_R11, REG_R12, REG_R13, REG_R14, REG_R15, REG_RIP,
    ];
    let mut registers = order.map(|index| Some(saved[index as usize]));
    // This is not a return address, from which the caller will subtract 1.
    registers[self::RIP] = registers[self::RIP].map(|rip| rip + 1);
    Some(registers)
}

fn return_from_call(mut registers: DwarfRegisters, memory: Memory) -> Option<DwarfRegisters> {
    let rsp = registers[RSP]?;
    registers[RIP] = memory.read(Ptr::new(rsp)).ok();
    registers[RSP] = Some(rsp + 8);
    Some(registers)
}

fn follow_frame_pointer(registers: &DwarfRegisters, memory: Memory) -> Option<DwarfRegisters> {
    let rbp = registers[RBP].filter(|rbp| Some(*rbp) >= registers[RSP])?;
    let [saved_rbp, return_address] = memory.read(Ptr::<[u64; 2]>::new(rbp)).ok()?;
    let mut caller = [None; 17];
    caller[RBP] = Some(saved_rbp);
    caller[RSP] = Some(rbp + 16);
    caller[RIP] = Some(return_address);
    Some(caller)
}

/// Names the function at `address`, preceded by any that are inlined into it there.
fn describe(
    elf: &Elf<'_>,
    debug_info: Option<&Loader>,
    path: &str,
    address: u64,
) -> Vec<StackFrame> {
    let mut frames = debug_info.and_then(|debug_info| debug_info.find_frames(address).ok());
    let described = std::iter::from_fn(|| {
        let frame = frames.as_mut()?.next().ok()??;
        let function = frame.function?.demangle().ok()?.into_owned();
        let location = frame.location?;
        Some(StackFrame::Source { function, file: location.file?.into(), line: location.line? })
    });
    let described: Vec<StackFrame> = described.collect();
    if !described.is_empty() {
        return described;
    }
    let file_name = path.rsplit('/').next().unwrap_or(path);
    let mut symbols = elf.file.symbols().chain(elf.file.dynamic_symbols());
    let symbol = symbols.find(|symbol| {
        symbol.kind() == SymbolKind::Text
            && (symbol.address()..symbol.address() + symbol.size()).contains(&address)
    });
    vec![match symbol.and_then(|symbol| symbol.name().ok()) {
        Some(name) => StackFrame::Symbol {
            function: addr2line::demangle_auto(name.into(), None).into_owned(),
            binary: file_name.into(),
        },
        None => StackFrame::Address(format!("{file_name}+{address:#x}")),
    }]
}
