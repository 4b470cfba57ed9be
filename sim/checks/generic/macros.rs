//! Macros for declaring checks.

/// Implements `Check::hears` for the listed event types.
#[macro_export]
macro_rules! hears {
    ($($event:ty),*; and meanings) => {
        fn hears(&self) -> seed::check::EventFilter {
            seed::check::EventFilter::WithMeanings(const { &[$(std::any::TypeId::of::<$event>()),*] })
        }
    };
    ($($event:ty),*) => {
        fn hears(&self) -> seed::check::EventFilter {
            seed::check::EventFilter::Only(const { &[$(std::any::TypeId::of::<$event>()),*] })
        }
    };
}

/// Implements `Check::compared`. Every invariant and liveness check needs it.
#[macro_export]
macro_rules! compares {
    (|$check:ident| $count:expr) => {
        fn compared(&self, _: &seed::check::CheckView<'_>) -> Option<u64> {
            let $check = self;
            Some($count)
        }
    };
}

/// Implements `Check::violation_kind`, with the code of the check's only rule, or of the one that
/// was broken. `--known` files store these codes, so they must never change.
#[macro_export]
macro_rules! violation_code {
    ($code:literal) => {
        violation_code!(|_check| $code);
    };
    (steady_state or $code:literal) => {
        fn violation_kind(
            &self,
            _: &seed::check::CheckView<'_>,
        ) -> Option<record::evidence::ViolationKind> {
            Some(self.steady_state.violation_kind($code))
        }
    };
    (|$check:ident| $code:expr) => {
        fn violation_kind(
            &self,
            _: &seed::check::CheckView<'_>,
        ) -> Option<record::evidence::ViolationKind> {
            let $check = self;
            Some(record::evidence::ViolationKind::new($code))
        }
    };
}

/// Implements `Check::violation_kind` for a check that stores the kind when it finds a violation.
#[macro_export]
macro_rules! stored_violation_kind {
    (|$check:ident| $kind:expr) => {
        fn violation_kind(
            &self,
            _: &seed::check::CheckView<'_>,
        ) -> Option<record::evidence::ViolationKind> {
            let $check = self;
            $kind.clone()
        }
    };
}

/// Implements `Check::standing` and `Check::awaited_hosts` with an expression that returns what the
/// check still waits for, as an `Option<Finding>`.
#[macro_export]
macro_rules! awaits {
    (|$check:ident, $view:pat_param| $awaited:expr) => {
        fn standing(&self, $view: &seed::check::CheckView<'_>) -> seed::check::LivenessStatus {
            use seed::check::LivenessStatus::{Awaits, Holds};
            let $check = self;
            $awaited.map_or(Holds, |finding| Awaits(finding.text))
        }

        fn awaited_hosts(&self, $view: &seed::check::CheckView<'_>) -> Vec<usize> {
            let $check = self;
            $awaited.map_or_else(Vec::new, |finding| finding.hosts)
        }
    };
}

/// Implements `Check::standing` and `Check::is_back` for a check that holds unless its
/// `steady_state` has a violation.
#[macro_export]
macro_rules! holds_in_steady_state {
    () => {
        awaits!(|check, _| check.steady_state.finding());

        /// The check is about the finished load phase, so it never marks the cluster as unrecovered.
        fn is_back(&self, _: &seed::check::CheckView<'_>) -> Option<bool> {
            Some(true)
        }
    };
}

/// Implements `Check::observe` and `Check::violation_kind` with an expression that returns
/// `Result<(), BrokenRule>`. A broken rule is blamed on the host that emitted the event, and its
/// code is stored in the check's field `broken_rule`.
#[macro_export]
macro_rules! checks_rules {
    (|$check:ident, $observed:ident, $view:pat_param| $result:expr) => {
        violation_code!(|check| check.broken_rule);

        fn observe(
            &mut self,
            $observed: &seed::check::ObservedEvent<'_>,
            view: &seed::check::CheckView<'_>,
        ) -> Result<(), seed::check::Finding> {
            let $check = self;
            let $view = view;
            $result.map_err(|rule| rule.blame(view, $observed.host, &mut $check.broken_rule))
        }
    };
}

/// Creates a `BrokenRule` from its code and the arguments of `format!`.
#[macro_export]
macro_rules! broken_rule {
    ($code:literal, $($text:tt)+) => {
        $crate::common::rule::BrokenRule { code: $code, text: format!($($text)+) }
    };
}

/// Returns a `BrokenRule` unless the condition holds.
#[macro_export]
macro_rules! require {
    ($condition:expr, $code:literal, $($text:tt)+) => {
        let holds: bool = $condition;
        if !holds {
            return Err(broken_rule!($code, $($text)+));
        }
    };
}

/// Declares the checks of a directory and defines its `definitions()`. Each check is a module with
/// a constant `CHECK_DEFINITION`, and is named after that module.
///
/// The macro imitates `cfg_if!` because that is the only macro in which `cargo fmt` looks for
/// modules.
#[macro_export]
macro_rules! cfg_if {
    (if #[cfg(all())] { $(mod $word:ident;)* }) => {
        $(mod $word;)*

        pub fn definitions() -> Vec<seed::registry::CheckDefinition> {
            vec![$(seed::registry::CheckDefinition { word: stringify!($word), ..$word::CHECK_DEFINITION }),*]
        }
    };
}
