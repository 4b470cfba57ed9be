//! Reads the names of statics from the symbols of a Rust executable.

/// The path of a symbol, without its hash and without the `<` of a trait's implementation.
pub(crate) fn path_of(symbol: &str) -> String {
    format!("{:#}", rustc_demangle::demangle(symbol)).trim_start_matches('<').to_string()
}

/// The paths that `path` consists of. An item in an `impl` block is named after the block's type and
/// trait, so its own crate may come last, as in `alloc::sync::Arc<_> as store::Table>::get::ROWS`.
pub(crate) fn paths_in(path: &str) -> impl Iterator<Item = &str> {
    path.split(|c: char| !c.is_alphanumeric() && c != '_' && c != ':')
}

/// Whether the item at `path` belongs to `module`.
pub(crate) fn is_in_module(module: &str, path: &str) -> bool {
    paths_in(path).any(|it| it.strip_prefix(module).is_some_and(|rest| rest.starts_with("::")))
}

/// The name of the declaration that has produced the static at `path`, unless a library's macro has.
pub(crate) fn declared_name(path: &str) -> Option<&str> {
    let is_constant_name = |name: &&str| {
        name.contains(char::is_uppercase)
            && !name.contains(char::is_lowercase)
            && !name.contains('{')
    };
    // `thread_local!` and `lazy_static!` put their storage inside an item that has the user's name.
    let mut names = path.split([':', '<', '>', ' ']).filter(|name| !name.is_empty());
    let name = names.clone().find(is_constant_name).or_else(|| names.next_back())?;
    // `tracing` registers a static at each call site.
    (!name.starts_with("__") && name != "CALLSITE").then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn static_in_an_impl_for_a_foreign_type_belongs_to_its_crate() {
        assert!(is_in_module("sim", "alloc::sync::Arc<_> as sim::Table>::get::ROWS"));
        assert!(is_in_module("sim", "&sim::Table as core::fmt::Debug>::fmt::ROWS"));
        assert!(!is_in_module("sim", "wavetank_tokio::sim::ROWS"));
        assert!(!is_in_module("sim", "simple::ROWS"));
    }

    #[test]
    fn statics_get_the_names_that_the_source_has() {
        for (path, name) in [
            ("sim::LEADERS", Some("LEADERS")),
            ("sim::lease::{closure#0}::NEXT_ID", Some("NEXT_ID")),
            ("sim::Table<_>>::insert::NEXT_ID", Some("NEXT_ID")),
            ("sim::GRANTED::{K#0}::{closure#0}::__RUST_STD_INTERNAL_VAL", Some("GRANTED")),
            ("sim::TABLE as core::ops::deref::Deref>::deref::__stability::LAZY", Some("TABLE")),
            ("sim::lower_case", Some("lower_case")),
            ("sim::client::{closure#0}::__CALLSITE", None),
        ] {
            assert_eq!(declared_name(path), name, "{path}");
        }
    }
}
