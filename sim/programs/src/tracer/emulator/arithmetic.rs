//! The results and status flags of integer instructions. Source: Intel SDM volume 2.

use iced_x86::{ConditionCode, Mnemonic};

use crate::tracer::instructions::STATUS_FLAGS;

const CARRY: u64 = 1;
const PARITY: u64 = 1 << 2;
const AUXILIARY_CARRY: u64 = 1 << 4;
const ZERO: u64 = 1 << 6;
const SIGN: u64 = 1 << 7;
const OVERFLOW: u64 = 1 << 11;

/// The size of an integer operand, in bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Width(u32);

impl Width {
    pub const DWORD: Width = Width(32);
    pub const QWORD: Width = Width(64);

    pub fn of_bytes(bytes: usize) -> Option<Width> {
        matches!(bytes, 1 | 2 | 4 | 8).then(|| Width(8 * bytes as u32))
    }

    pub fn bytes(self) -> usize {
        self.0 as usize / 8
    }

    pub fn truncate(self, value: u64) -> u64 {
        value & u64::MAX >> (64 - self.0)
    }

    pub fn sign_extend(self, value: u64) -> u64 {
        ((value << (64 - self.0)) as i64 >> (64 - self.0)) as u64
    }

    fn is_negative(self, value: u64) -> bool {
        value >> (self.0 - 1) & 1 == 1
    }
}

fn flag_if(flag: u64, condition: bool) -> u64 {
    if condition { flag } else { 0 }
}

/// Returns the result, and updates `flags`. The second input of `inc` and `dec` is 1.
pub fn compute(mnemonic: Mnemonic, width: Width, inputs: [u64; 2], flags: &mut u64) -> Option<u64> {
    use Mnemonic::*;
    let [left, right] = inputs.map(|input| width.truncate(input));
    let (result, mut status) = match mnemonic {
        Not => return Some(width.truncate(!left)),
        Add | Inc => add(width, left, right),
        Sub | Cmp | Dec => subtract(width, left, right),
        Neg => subtract(width, 0, left),
        And | Test => (left & right, 0),
        Or => (left | right, 0),
        Xor => (left ^ right, 0),
        Imul => multiply(width, left, right),
        Shl | Shr | Sar => shift(mnemonic, width, left, right)?,
        _ => return None,
    };
    if matches!(mnemonic, Inc | Dec) {
        status = status & !CARRY | *flags & CARRY;
    }
    status |= flag_if(ZERO, result == 0)
        | flag_if(SIGN, width.is_negative(result))
        | flag_if(PARITY, (result as u8).count_ones().is_multiple_of(2));
    *flags = *flags & !STATUS_FLAGS | status;
    Some(result)
}

// Each of these returns the result, and the flags that do not follow from the result alone.

fn add(width: Width, left: u64, right: u64) -> (u64, u64) {
    let sum = width.truncate(left.wrapping_add(right));
    let overflow = flag_if(OVERFLOW, width.is_negative((left ^ sum) & (right ^ sum)));
    (sum, flag_if(CARRY, sum < left) | overflow | (left ^ right ^ sum) & AUXILIARY_CARRY)
}

fn subtract(width: Width, left: u64, right: u64) -> (u64, u64) {
    let rest = width.truncate(left.wrapping_sub(right));
    let overflow = flag_if(OVERFLOW, width.is_negative((left ^ right) & (left ^ rest)));
    (rest, flag_if(CARRY, left < right) | overflow | (left ^ right ^ rest) & AUXILIARY_CARRY)
}

fn multiply(width: Width, left: u64, right: u64) -> (u64, u64) {
    let signed = |value: u64| i128::from(width.sign_extend(value) as i64);
    let product = signed(left) * signed(right);
    let result = width.truncate(product as u64);
    (result, flag_if(CARRY | OVERFLOW, signed(result) != product))
}

/// Declines the counts that have special rules: 0, and those that shift out the whole value.
fn shift(mnemonic: Mnemonic, width: Width, value: u64, count: u64) -> Option<(u64, u64)> {
    let count = count as u32 % width.0.max(32);
    if !(1..width.0).contains(&count) {
        return None;
    }
    let (result, last_bit_out) = match mnemonic {
        Mnemonic::Shl => (value << count, width.0 - count),
        Mnemonic::Shr => (value >> count, count - 1),
        _ => ((width.sign_extend(value) as i64 >> count) as u64, count - 1),
    };
    let carry = flag_if(CARRY, value >> last_bit_out & 1 == 1);
    Some((width.truncate(result), carry | flag_if(OVERFLOW, width.is_negative(value ^ result))))
}

/// Whether the condition of a `jcc`, `setcc` or `cmovcc` holds.
pub fn is_met(condition: ConditionCode, flags: u64) -> bool {
    let has = |flag: u64| flags & flag != 0;
    let is_less = has(SIGN) != has(OVERFLOW);
    match condition {
        ConditionCode::None => true,
        ConditionCode::o => has(OVERFLOW),
        ConditionCode::no => !has(OVERFLOW),
        ConditionCode::b => has(CARRY),
        ConditionCode::ae => !has(CARRY),
        ConditionCode::e => has(ZERO),
        ConditionCode::ne => !has(ZERO),
        ConditionCode::be => has(CARRY | ZERO),
        ConditionCode::a => !has(CARRY | ZERO),
        ConditionCode::s => has(SIGN),
        ConditionCode::ns => !has(SIGN),
        ConditionCode::p => has(PARITY),
        ConditionCode::np => !has(PARITY),
        ConditionCode::l => is_less,
        ConditionCode::ge => !is_less,
        ConditionCode::le => is_less || has(ZERO),
        ConditionCode::g => !is_less && !has(ZERO),
    }
}
