//! Injected bugs: known bugs that can be switched on, to prove that the checks detect them. A node
//! declares its bugs once, with `plants!`. Use [`concat_bug_lists`] to add those of a library.
//!
//! The symptoms of each bug are specified in the tests of the checks.

/// An injected bug, identified by its name (`vote_before_fsync`). It can only be enabled in
/// simulation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InjectedBug(pub &'static str);

/// Concatenates two lists of injected bugs. `N` must be their combined length.
pub const fn concat_bug_lists<const N: usize>(
    first: &[(&'static str, &'static str)],
    second: &[(&'static str, &'static str)],
) -> [(&'static str, &'static str); N] {
    assert!(first.len() + second.len() == N);
    let mut all = [("", ""); N];
    let mut at = 0;
    while at < N {
        all[at] = if at < first.len() { first[at] } else { second[at - first.len()] };
        at += 1;
    }
    all
}

/// Declares a node's injected bugs. Generates `PLANTS`, a list of their names and descriptions, and
/// a struct with one flag per bug, which the node reads at boot.
///
/// ```
/// mod plants {
///     host::plants! {
///         /// Injected bugs of a lamp.
///         pub(crate) struct Plants {
///             never_dark = "the lamp never switches off",
///         }
///     }
/// }
/// assert_eq!(plants::PLANTS, [("never_dark", "the lamp never switches off")]);
/// ```
#[macro_export]
macro_rules! plants {
    (
        $(#[doc = $about:literal])*
        $vis:vis struct $name:ident { $( $plant:ident = $what:literal ),+ $(,)? }
    ) => {
        $(#[doc = $about])*
        pub const PLANTS: &[(&str, &str)] = &[$( (stringify!($plant), $what) ),+];

        /// One flag per injected bug, which is true if the bug is enabled.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        $vis struct $name {
            $( $vis $plant: bool, )+
        }

        impl $name {
            $vis fn of(host: &$crate::Host) -> $name {
                $name { $( $plant: host.is_bug_enabled($crate::InjectedBug(stringify!($plant))), )+ }
            }
        }
    };
}
