//! Executes common integer instructions of a stopped thread in the tracer. A single step costs a debug
//! exception and two context switches, and an emulated instruction at most two accesses to memory.
//!
//! An instruction is either executed completely or declined without any effect, and the caller then
//! steps it on the real CPU. That includes every access to memory that would fault. No other thread
//! runs meanwhile, so a `lock` prefix needs nothing.
//!
//! Not modelled: the real CPU's values of the flags that an instruction leaves undefined, and the
//! fault for executing readable data, which comes only at the next declined instruction.

mod arithmetic;
mod operands;

use std::io;

use iced_x86::{Code, Decoder, DecoderOptions, Instruction, Mnemonic};

use super::memory::USER_ADDRESS_BITS;
use super::{Memory, Registers, Tracee, sys};
use arithmetic::Width;
use operands::Operands;

/// Code is read in pieces of this size.
const CODE_WINDOW_BYTES: usize = 256;
const INSTRUCTION_BYTES_MAX: usize = 15;

/// The state of a thread that is stopped between two instructions.
pub struct Emulator<'a> {
    tracee: &'a Tracee,
    registers: Registers,
    /// Whether the real thread's registers are out of date.
    has_changed: bool,
    code_start: u64,
    code: Vec<u8>,
}

impl<'a> Emulator<'a> {
    pub fn load(tracee: &'a Tracee) -> io::Result<Emulator<'a>> {
        let registers = tracee.registers()?;
        Ok(Emulator { tracee, registers, has_changed: false, code_start: 0, code: Vec::new() })
    }

    /// Gives the registers back to the real thread.
    pub fn store(self) -> io::Result<()> {
        if self.has_changed {
            sys::set_registers(self.tracee.host_tid, &self.registers)?;
        }
        Ok(())
    }

    /// Decodes the instruction at `rip`. It is invalid if that address is not mapped.
    pub fn next_instruction(&mut self) -> Instruction {
        let rip = self.registers.rip;
        let offset = rip.wrapping_sub(self.code_start) as usize;
        if offset.saturating_add(INSTRUCTION_BYTES_MAX) > self.code.len() {
            self.code.resize(CODE_WINDOW_BYTES, 0);
            let len = Memory(self.tracee.host_tid).read_into(rip, &mut self.code);
            self.code.truncate(len);
            self.code_start = rip;
        }
        let code = &self.code[(rip - self.code_start) as usize..];
        Decoder::with_ip(64, code, rip, DecoderOptions::NONE).decode()
    }

    /// Executes the result of [`Emulator::next_instruction`]. Returns `false` if it declines.
    pub fn execute(&mut self, instruction: &Instruction) -> bool {
        let registers = Registers { rip: instruction.next_ip(), ..self.registers };
        let mut operands = Operands::new(instruction, registers, Memory(self.tracee.host_tid));
        if execute(instruction, &mut operands).is_none() {
            return false;
        }
        let code_end = self.code_start + self.code.len() as u64;
        if operands.stored.is_some_and(|it| it.start < code_end && self.code_start < it.end) {
            self.code.clear();
        }
        self.registers = operands.registers;
        self.has_changed = true;
        true
    }
}

/// A store to memory is the only effect that the caller cannot discard, so nothing may fail after it.
fn execute(instruction: &Instruction, operands: &mut Operands<'_>) -> Option<()> {
    use Mnemonic::*;
    let condition = instruction.condition_code();
    let is_met = arithmetic::is_met(condition, operands.registers.eflags);
    match instruction.mnemonic() {
        Nop | Endbr64 | Pause => Some(()),
        Mov | Movzx => operands.write(0, operands.read(1)?),
        Movsx | Movsxd => operands.write(0, operands.width(1)?.sign_extend(operands.read(1)?)),
        Lea => operands.write(0, operands.address(1)?),
        Cdqe => {
            operands.registers.rax = Width::DWORD.sign_extend(operands.registers.rax);
            Some(())
        }
        Add | Sub | Cmp | And | Or | Xor | Test | Inc | Dec | Neg | Not | Shl | Shr | Sar
        | Imul => compute(instruction, operands),
        Push if instruction.stack_pointer_increment() == -8 => operands.push(operands.read(0)?),
        Pop if instruction.code() == Code::Pop_r64 => {
            let value = operands.pop()?;
            operands.write(0, value)
        }
        Call | Jmp | Ret => transfer_control(instruction, operands),
        _ if instruction.is_jcc_short_or_near() => {
            if is_met {
                jump(operands, operands.read(0)?)
            } else {
                Some(())
            }
        }
        Seto | Setno | Setb | Setae | Sete | Setne | Setbe | Seta | Sets | Setns | Setp | Setnp
        | Setl | Setge | Setle | Setg => operands.write(0, is_met.into()),
        Cmovo | Cmovno | Cmovb | Cmovae | Cmove | Cmovne | Cmovbe | Cmova | Cmovs | Cmovns
        | Cmovp | Cmovnp | Cmovl | Cmovge | Cmovle | Cmovg => {
            // Whatever the condition, it reads its source and clears the upper half of a 32-bit target.
            let source = operands.read(1)?;
            operands.write(0, if is_met { source } else { operands.read(0)? })
        }
        _ => None,
    }
}

fn compute(instruction: &Instruction, operands: &mut Operands<'_>) -> Option<()> {
    let mnemonic = instruction.mnemonic();
    let inputs = match instruction.op_count() {
        // This form has a result of two registers.
        1 if mnemonic == Mnemonic::Imul => return None,
        1 => [operands.read(0)?, 1],
        count => [operands.read(count - 2)?, operands.read(count - 1)?],
    };
    let width = operands.width(0)?;
    let result = arithmetic::compute(mnemonic, width, inputs, &mut operands.registers.eflags)?;
    if matches!(mnemonic, Mnemonic::Cmp | Mnemonic::Test) {
        return Some(());
    }
    operands.write(0, result)
}

fn transfer_control(instruction: &Instruction, operands: &mut Operands<'_>) -> Option<()> {
    let target = match instruction.code() {
        Code::Retnq => operands.pop()?,
        Code::Call_rel32_64 | Code::Call_rm64 => operands.read(0)?,
        Code::Jmp_rel8_64 | Code::Jmp_rel32_64 | Code::Jmp_rm64 => operands.read(0)?,
        _ => return None,
    };
    jump(operands, target)?;
    if instruction.mnemonic() == Mnemonic::Call {
        operands.push(instruction.next_ip())?;
    }
    Some(())
}

/// Declines a target outside user space, for which the jump itself may fault.
fn jump(operands: &mut Operands<'_>, target: u64) -> Option<()> {
    (target >> USER_ADDRESS_BITS == 0).then(|| operands.registers.rip = target)
}
