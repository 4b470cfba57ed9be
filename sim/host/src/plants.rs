//! Deliberate defects, by which checks prove that they catch something. A node lists its own once, with
//! `plants!`; whoever carries those of a library as well says so with [`joined`].
//!
//! Left out: how a defect shows, which the tests of the checks say.

/// A deliberate defect, by its word (`vote_before_fsync`). Plants exist in simulation only.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Plant(pub &'static str);

/// Two lists as one; `N` is the length of both together.
pub const fn joined<const N: usize>(
    first: &[(&'static str, &'static str)],
    then: &[(&'static str, &'static str)],
) -> [(&'static str, &'static str); N] {
    assert!(first.len() + then.len() == N);
    let mut all = [("", ""); N];
    let mut at = 0;
    while at < N {
        all[at] = if at < first.len() { first[at] } else { then[at - first.len()] };
        at += 1;
    }
    all
}

/// Lists defects once: as `PLANTS`, each word with what it does, and as a struct of flags, which a node looks
/// up when it boots.
///
/// ```
/// mod plants {
///     host::plants! {
///         /// What is wrong with a lamp.
///         pub(crate) struct Plants {
///             never_dark = "it shines by day",
///         }
///     }
/// }
/// assert_eq!(plants::PLANTS, [("never_dark", "it shines by day")]);
/// ```
#[macro_export]
macro_rules! plants {
    (
        $(#[doc = $about:literal])*
        $vis:vis struct $name:ident { $( $plant:ident = $what:literal ),+ $(,)? }
    ) => {
        $(#[doc = $about])*
        pub const PLANTS: &[(&str, &str)] = &[$( (stringify!($plant), $what) ),+];

        /// Which of them are planted.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        $vis struct $name {
            $( $vis $plant: bool, )+
        }

        impl $name {
            $vis fn of(host: &$crate::Host) -> $name {
                $name { $( $plant: host.planted($crate::Plant(stringify!($plant))), )+ }
            }
        }
    };
}
