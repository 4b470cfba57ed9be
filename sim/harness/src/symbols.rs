//! Reads the names of statics and functions from the symbols of a Rust executable.

fn demangle(symbol: &str) -> String {
    format!("{:#}", rustc_demangle::demangle(symbol))
}

/// Where the source defines a symbol, such as `store::log::{impl}::append`. The instances of a generic
/// function have one path, and different `impl` blocks have different ones.
///
/// The demangled name is not enough: it has the type of an `impl` block, which may be any crate's,
/// instead of the module that has the block.
pub(crate) fn path_of(symbol: &str) -> String {
    let name = demangle(symbol);
    let (header, rest) = split_header(&name);
    let rest = without_generics(rest);
    // A shim only calls the function that it is named after.
    let rest = rest.split("::{shim").next().unwrap_or_default();
    // Without an `impl` block, a header is `<TYPE as TRAIT>`, of a method that the trait provides.
    let owner = impl_block_of(symbol).unwrap_or_else(|| {
        without_generics(header).rsplit(" as ").next().unwrap_or_default().to_string()
    });
    owner + rest
}

/// Splits `<HEADER>REST`. The header of any other name is empty.
fn split_header(name: &str) -> (&str, &str) {
    let end = characters_with_depth(name).find(|(.., depth)| *depth == 0);
    let (header, rest) = name.split_at(end.map_or(0, |(at, ..)| at));
    (header.strip_circumfix('<', '>').unwrap_or_default(), rest)
}

fn without_generics(name: &str) -> String {
    let outside = characters_with_depth(name).filter(|(.., depth)| *depth == 0);
    let name: String = outside.map(|(_, character, _)| character).collect();
    // `f::<T>` has left its `::`.
    name.replace("::::", "::").trim_end_matches(':').to_string()
}

/// Each character with its offset, and the number of angle brackets around it or that it is part of.
fn characters_with_depth(name: &str) -> impl Iterator<Item = (usize, char, usize)> {
    name.char_indices().scan(0_usize, |open, (at, character)| {
        *open += usize::from(character == '<');
        let depth = *open;
        *open = open.saturating_sub(usize::from(character == '>' && !name[..at].ends_with('-')));
        Some((at, character, depth))
    })
}

/// The path of the `impl` block that a v0 symbol is in. Its grammar nests to the left, so a symbol starts
/// with the tags of all enclosing items, and then has their names, from the crate inwards. That part has no
/// types and no back references: <https://doc.rust-lang.org/rustc/symbol-mangling/v0.html>.
fn impl_block_of(symbol: &str) -> Option<String> {
    let mut rest = symbol.strip_prefix("_R")?;
    let (mut parent, mut name_count, mut blocks) = (None, 1, String::new());
    loop {
        let (tag, after) = rest.split_at_checked(1)?;
        rest = after;
        match tag {
            "C" => break,
            "I" => {}
            "N" => (rest, name_count) = (rest.get(1..)?, name_count + 1),
            "M" | "X" => {
                let (disambiguator, after) = split_disambiguator(rest)?;
                blocks.insert_str(0, &format!("::{{impl{disambiguator}}}"));
                (rest, parent, name_count) = (after, Some(after), 1);
            }
            _ => return None,
        }
    }
    let parent = parent?;
    for _ in 0..name_count {
        rest = skip_identifier(rest)?;
    }
    Some(demangle(&format!("_R{}", &parent[..parent.len() - rest.len()])) + &blocks)
}

/// The first of several items with one name has no disambiguator.
fn split_disambiguator(text: &str) -> Option<(&str, &str)> {
    Some(text.split_at(if text.starts_with('s') { text.find('_')? + 1 } else { 0 }))
}

fn skip_identifier(text: &str) -> Option<&str> {
    let (_, text) = split_disambiguator(text)?;
    // `u` marks Punycode. A closure has the length 0, which the next length may follow directly.
    let text = text.strip_prefix('u').unwrap_or(text);
    let digits = if text.starts_with('0') { 1 } else { text.find(|c: char| !c.is_ascii_digit())? };
    let (len, text) = text.split_at(digits);
    text.strip_prefix('_').unwrap_or(text).get(len.parse().ok()?..)
}

/// The name of the declaration that has produced the static `symbol`, unless a library's macro has.
pub(crate) fn declared_name(symbol: &str) -> Option<String> {
    let is_constant_name = |name: &&str| {
        name.contains(char::is_uppercase) && !name.contains(|c: char| c.is_lowercase() || c == '{')
    };
    let path = demangle(symbol);
    // `thread_local!` and `lazy_static!` put their storage inside an item that has the user's name.
    let mut names = path.split([':', '<', '>', ' ']).filter(|name| !name.is_empty());
    let name = names.clone().find(is_constant_name).or_else(|| names.next_back())?;
    // `tracing` registers a static at each call site.
    (!name.starts_with("__") && name != "CALLSITE").then(|| name.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn symbols_get_the_paths_of_their_definitions() {
        for (symbol, path) in [
            ("_RNvNtCs27njPg6dnne_3sim5tests6SHARED", "sim::tests::SHARED"),
            // `generic::<fn() -> Vec<u8>>`
            (
                "_RNCINvCs27njPg6dnne_3sim7genericFEINtNtCs5SeityxpVkl_5alloc3vec3VechEE0B4_",
                "sim::generic::{closure#0}",
            ),
            // `<X as Ids>::next`, which the trait provides.
            ("_RNvYNtNtCs27njPg6dnne_3sim5tests1XNtB4_3Ids4nextB6_", "sim::tests::Ids::next"),
            // `<u8 as Blanket>::id` and `<u16 as Blanket>::id`
            ("_RNvXs0_NtCs27njPg6dnne_3sim5testshNtB5_7Blanket2idB7_", "sim::tests::{impls0_}::id"),
            ("_RNvXs0_NtCs27njPg6dnne_3sim5teststNtB5_7Blanket2idB7_", "sim::tests::{impls0_}::id"),
            // In `impl sim::Store`, which is in the module `tests`.
            (
                "_RNvNvMs3_NtCs27njPg6dnne_3sim5testsNtB9_5Store5claim7LEADERS",
                "sim::tests::{impls3_}::claim::LEADERS",
            ),
            (
                "_RNvMNCNvNtCs27njPg6dnne_3simu9gre_6ka8i1f0NtB2_1Z1g",
                "sim::größe::f::{closure#0}::{impl}::g",
            ),
            ("_ZN3sim7LEADERS17h0123456789abcdefE", "sim::LEADERS"),
            ("environ", "environ"),
        ] {
            assert_eq!(path_of(symbol), path);
            // A C library may have any symbol, so one that only starts alike must not panic.
            (0..symbol.len()).for_each(|len| drop(path_of(&symbol[..len])));
        }
    }

    #[test]
    fn statics_get_the_names_that_the_source_has() {
        for (path, name) in [
            ("sim::LEADERS", Some("LEADERS")),
            ("sim::lease::{closure#0}::NEXT_ID", Some("NEXT_ID")),
            ("<sim::Table<_>>::insert::NEXT_ID", Some("NEXT_ID")),
            ("sim::GRANTED::{K#0}::{closure#0}::__RUST_STD_INTERNAL_VAL", Some("GRANTED")),
            ("<sim::TABLE as core::ops::deref::Deref>::deref::__stability::LAZY", Some("TABLE")),
            ("sim::lower_case", Some("lower_case")),
            ("sim::client::{closure#0}::__CALLSITE", None),
        ] {
            assert_eq!(declared_name(path).as_deref(), name, "{path}");
        }
    }
}
