//! Macros for declaring checks.

/// Implements `Check::hears` for the listed event types. After `; no` come the variants of
/// `RaftEvent` that the check ignores; `entries` stands for the four that are emitted for every log
/// entry.
macro_rules! hears {
    ($($event:ty),*; no entries) => {
        hears!($($event),*; no Appended, AppendAcked, Committed, Applied);
    };
    ($($event:ty),*; no $($name:ident),+) => {
        hears!($($event),*);

        fn ignores(&self, event: &dyn host::Event) -> bool {
            let event = (event as &dyn std::any::Any).downcast_ref();
            matches!(event, Some($(raft_driver::event::RaftEvent::$name { .. })|+))
        }
    };
    ($($event:ty),*) => {
        fn hears(&self) -> seed::check::Hears {
            seed::check::Hears::Only(const { &[$(std::any::TypeId::of::<$event>()),*] })
        }
    };
}

/// Declares the checks of a directory and defines its `definitions()`. Each check is a module with
/// a constant `CHECK_DEFINITION`, and is named after that module.
///
/// The macro imitates `cfg_if!` because that is the only macro in which `cargo fmt` looks for
/// modules.
macro_rules! cfg_if {
    (if #[cfg(all())] { $(mod $word:ident;)* }) => {
        $(mod $word;)*

        pub(crate) fn definitions() -> Vec<seed::registry::CheckDefinition> {
            vec![$(seed::registry::CheckDefinition { word: stringify!($word), ..$word::CHECK_DEFINITION }),*]
        }
    };
}
