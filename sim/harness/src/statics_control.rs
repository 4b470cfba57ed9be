//! Searches for a static that the servers must share for a test to pass.
//!
//! A separate copy also lacks what the test has set before, and the clients cannot watch it. So each
//! static is judged alone, and only if the test passes when the servers have one new copy in common.

use std::io;

use crate::mode::StaticScope;

/// The most runs of a search. If the test needs no static, each seed takes one.
const RUNS_MAX: u32 = 100;

/// Makes a run of a seed in which some statics are separated. Returns whether it passes, or nothing if
/// it crashes.
type Control<'a, T> = &'a dyn Fn(&str, &[T], StaticScope) -> io::Result<Option<bool>>;

struct Search<'a, T> {
    control: Control<'a, T>,
    scope: StaticScope,
    run_count: u32,
    /// The statics that cannot be separated for another reason, and so need no more runs.
    excused: Vec<T>,
}

pub(crate) fn find_needed_static<T: Copy + PartialEq>(
    mut statics: Vec<T>,
    seeds: &[String],
    scope: StaticScope,
    control: Control<'_, T>,
) -> io::Result<Option<T>> {
    let mut search = Search { control, scope, run_count: 0, excused: Vec::new() };
    for seed in seeds {
        if let Some(needed) = search.bisect(seed, &statics)? {
            return Ok(Some(needed));
        }
        statics.retain(|it| !search.excused.contains(it));
    }
    Ok(None)
}

impl<T: Copy> Search<'_, T> {
    fn passes(
        &mut self,
        seed: &str,
        statics: &[T],
        scope: StaticScope,
    ) -> io::Result<Option<bool>> {
        self.run_count += 1;
        if self.run_count > RUNS_MAX {
            return Err(io::Error::other("too many statics change the result"));
        }
        (self.control)(seed, statics, scope)
    }

    fn bisect(&mut self, seed: &str, statics: &[T]) -> io::Result<Option<T>> {
        if statics.is_empty() {
            return Ok(None);
        }
        match (self.passes(seed, statics, self.scope)?, statics) {
            (Some(true), _) => Ok(None),
            (result, &[only]) => {
                if result.is_some()
                    && self.passes(seed, statics, StaticScope::AllServers)? == Some(true)
                {
                    return Ok(Some(only));
                }
                self.excused.push(only);
                Ok(None)
            }
            _ => {
                let (first, second) = statics.split_at(statics.len() / 2);
                match self.bisect(seed, first)? {
                    None => self.bisect(seed, second),
                    needed => Ok(needed),
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `settings` fail in any new copy, and `table` only if it is separated in seed `b`.
    fn search(settings: &[u32], table: u32) -> io::Result<Option<u32>> {
        let control = |seed: &str, statics: &[u32], scope| {
            let loses_table =
                seed == "b" && matches!(scope, StaticScope::Boot) && statics.contains(&table);
            Ok(Some(!loses_table && !statics.iter().any(|it| settings.contains(it))))
        };
        find_needed_static(
            (0..200).collect(),
            &["a".into(), "b".into()],
            StaticScope::Boot,
            &control,
        )
    }

    #[test]
    fn settings_are_not_blamed_and_hide_nothing() {
        assert_eq!(search(&[3, 150], 77).unwrap(), Some(77));
        assert_eq!(search(&[3, 150], 200).unwrap(), None);
    }

    #[test]
    fn search_that_cannot_finish_is_no_pass() {
        assert!(search(&Vec::from_iter(0..70), 77).is_err());
    }
}
