//! Macros for declaring workloads.

/// Declares the workloads of a directory and defines its `definitions()`. Each workload is a module
/// with a description, `WORKLOAD_DESCRIPTION`, and a constructor, `make_workload`, and is named
/// after that module. Two attributes are accepted:
///
/// - `#[events(A, B)]`: the event types that its clients emit on any kind of node. Triggers may
///   wait for them.
/// - `#[dated]`: the events of its clients may contain the wall-clock time.
///
/// The macro imitates `cfg_if!` because that is the only macro in which `cargo fmt` looks for
/// modules.
#[macro_export]
macro_rules! cfg_if {
    (if #[cfg(all())] { $($(#[$($attribute:tt)+])* mod $name:ident;)* }) => {
        $(mod $name;)*

        pub fn definitions() -> Vec<seed::registry::Definition<std::sync::Arc<dyn seed::workload::Workload>>> {
            vec![$({
                let definition = seed::registry::define_workload(stringify!($name), $name::WORKLOAD_DESCRIPTION, $name::make_workload);
                $(let definition = $crate::with_attribute!(definition, $($attribute)+);)*
                definition
            }),*]
        }
    };
}

/// Applies one attribute of a `mod` line to the workload's registry entry.
#[macro_export]
macro_rules! with_attribute {
    ($definition:ident, dated) => {
        $definition.with_wall_clock_events()
    };
    ($definition:ident, events($($event:ty),+)) => {{
        let mut definition = $definition;
        definition.events = &[$(<$event>::WORDS),+];
        definition
    }};
}
