//! Reads the names of statics from the symbols of a Rust executable.

/// The path of a symbol, without its hash and without the `<` of a trait's implementation.
pub(crate) fn path_of(symbol: &str) -> String {
    format!("{:#}", rustc_demangle::demangle(symbol)).trim_start_matches('<').to_string()
}

/// The name of the declaration that has produced the static at `path`, unless a library's macro has.
pub(crate) fn declared_name(path: &str) -> Option<&str> {
    let is_constant_name = |name: &&str| !name.contains(char::is_lowercase) && !name.contains('{');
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
    fn statics_get_the_names_that_the_source_has() {
        for (path, name) in [
            ("sim::LEADERS", Some("LEADERS")),
            ("sim::lease::{{closure}}::NEXT_ID", Some("NEXT_ID")),
            ("sim::GRANTED::{{constant}}::{{closure}}::__RUST_STD_INTERNAL_VAL", Some("GRANTED")),
            ("sim::TABLE as core::ops::deref::Deref>::deref::__stability::LAZY", Some("TABLE")),
            ("sim::lower_case", Some("lower_case")),
            ("sim::client::{{closure}}::__CALLSITE", None),
        ] {
            assert_eq!(declared_name(path), name, "{path}");
        }
    }
}
