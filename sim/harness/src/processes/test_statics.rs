//! Finds the statics and thread-locals of a test's own code in the symbol table of its executable.

use std::ops::Range;

use object::{Object, ObjectSection, ObjectSymbol, SectionKind, SymbolKind};
use testkit::protocol::TestStatic;

use crate::symbols::{declared_name, path_of};

/// A larger static is watched only in its first bytes, because each poll compares them.
const WATCHED_BYTES_MAX: u64 = 4_096;
/// The most bytes of an immediate operand, which follows the displacement in an instruction.
const IMMEDIATE_BYTES_MAX: u64 = 4;

#[derive(Default)]
pub(super) struct TestStatics {
    pub all: Vec<NamedStatic>,
    pub is_stripped: bool,
}

pub(super) struct NamedStatic {
    pub place: TestStatic,
    /// The name that the source has.
    pub name: String,
    /// Whether it is declared in an async function or a closure, and so belongs to one role.
    pub is_in_closure: bool,
    /// Whether more than one function of the test refers to it.
    pub has_several_users: bool,
}

/// The path of a symbol's definition, if it is in `module`.
fn path_in(module: &str, symbol: &str) -> Option<String> {
    // Both schemes of mangling have the crate's name, and demangling is the slow part.
    let crate_name = module.split("::").next()?;
    let path = symbol.contains(crate_name).then(|| path_of(symbol))?;
    path.strip_prefix(module)?.starts_with("::").then_some(path)
}

/// Whether x86-64 `code` at `address` may have a RIP-relative operand in `target`. Any four bytes
/// are taken for a displacement, which needs no decoder and is wrong about once in 2^30 bytes.
fn refers_to(code: &[u8], address: u64, target: &Range<u64>) -> bool {
    (address + 4..).zip(code.windows(4)).any(|(end, bytes)| {
        let displacement = i32::from_le_bytes(bytes.try_into().expect("a window has four bytes"));
        let operand = end.wrapping_add_signed(displacement.into());
        // Without a decoder, an immediate cannot be distinguished from a use of the static before.
        let has_immediate =
            operand < target.start && bytes_may_precede_immediate(code, end - address);
        target.contains(&operand) || has_immediate && target.start - operand <= IMMEDIATE_BYTES_MAX
    })
}

/// Whether the displacement that ends at `end` follows the opcode of an instruction with an immediate:
/// `mov`, or arithmetic and comparison, on a RIP-relative operand.
fn bytes_may_precede_immediate(code: &[u8], end: u64) -> bool {
    let opcode = (end as usize).checked_sub(6).map(|at| code[at]);
    matches!(opcode, Some(0xc6 | 0xc7 | 0x80 | 0x81 | 0x83))
}

impl TestStatics {
    /// An executable that cannot be read has none. The scenario's validation reports it.
    pub fn find(executable: &str, module: &str) -> TestStatics {
        let bytes = std::fs::read(executable).unwrap_or_default();
        let Ok(file) = object::File::parse(&*bytes) else { return TestStatics::default() };
        let own_symbols: Vec<_> = file
            .symbols()
            .filter(|symbol| symbol.size() > 0)
            .filter_map(|symbol| {
                let path = path_in(module, symbol.name().ok()?)?;
                Some((file.section_by_index(symbol.section_index()?).ok()?, symbol, path))
            })
            .collect();
        let functions: Vec<_> = own_symbols
            .iter()
            .filter(|(_, symbol, _)| symbol.kind() == SymbolKind::Text)
            .filter_map(|(section, symbol, path)| {
                let code = section.data_range(symbol.address(), symbol.size()).ok()??;
                Some((code, symbol.address(), path))
            })
            .collect();
        let describe = |(section, symbol, path): &(object::Section, object::Symbol, String)| {
            let is_thread_local = symbol.kind() == SymbolKind::Tls;
            let is_writable =
                matches!(section.kind(), SectionKind::Data | SectionKind::UninitializedData);
            let name =
                declared_name(symbol.name().ok()?).filter(|_| is_thread_local || is_writable)?;
            let range = symbol.address()..symbol.address() + symbol.size();
            let users =
                functions.iter().filter(|(code, address, _)| refers_to(code, *address, &range));
            // The instances of a generic function have one path.
            let mut users = users.map(|(_, _, path)| path);
            let first_user = users.next();
            Some(NamedStatic {
                place: TestStatic {
                    offset: symbol.address() as usize,
                    len: symbol.size().min(WATCHED_BYTES_MAX) as usize,
                    is_thread_local,
                },
                name,
                is_in_closure: path.contains("{closure"),
                has_several_users: !is_thread_local && users.any(|user| Some(user) != first_user),
            })
        };
        let all = own_symbols.iter().filter_map(describe).collect();
        TestStatics { all, is_stripped: file.symbols().next().is_none() }
    }

    pub fn places(&self) -> Vec<TestStatic> {
        self.all.iter().map(|it| it.place).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operands_are_found_with_and_without_an_immediate() {
        let target = 0x2000..0x2008;
        // lea 0xff9(%rip),%rax, and movb $1,0xff9(%rip), both at 0x1000.
        assert!(refers_to(&[0x48, 0x8d, 0x05, 0xf9, 0x0f, 0, 0], 0x1000, &target));
        assert!(refers_to(&[0xc6, 0x05, 0xf9, 0x0f, 0, 0, 1], 0x1000, &target));
        // The same `lea` of the byte before the target.
        assert!(!refers_to(&[0x48, 0x8d, 0x05, 0xf8, 0x0f, 0, 0], 0x1000, &target));
    }
}
