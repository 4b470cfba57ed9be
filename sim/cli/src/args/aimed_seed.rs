//! `--seed SEED/AIM`, which replays a run of a search. It is short for `--seed SEED --set aim=AIM`.

use std::ffi::OsString;

use sweep::search::AimedRun;

/// Expands the short form in a command line. An invalid one is left for `--seed` to reject.
pub(crate) fn expand_aimed_seed(arguments: impl Iterator<Item = OsString>) -> Vec<OsString> {
    let mut expanded: Vec<OsString> = Vec::new();
    let mut is_in_command = false;
    for argument in arguments {
        is_in_command |= argument == "--";
        let text = argument.to_str().filter(|_| !is_in_command).unwrap_or_default();
        let follows_flag = expanded.last().is_some_and(|last| last == "--seed");
        let value = if follows_flag { Some(text) } else { text.strip_prefix("--seed=") };
        let Some(run) = value.and_then(|value| AimedRun::parse(value).ok()) else {
            expanded.push(argument);
            continue;
        };
        expanded.truncate(expanded.len() - usize::from(follows_flag));
        let (key, aim) = run.setting();
        expanded
            .extend([format!("--set={key}={aim}").into(), format!("--seed={}", run.seed()).into()]);
    }
    expanded
}
