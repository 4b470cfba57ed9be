//! The part of an origin that tells which real file differs on another machine.
//!
//! Each path that programs have used gives six characters: a hash of its name, and one of its state. A
//! replay knows the names of the paths that it has used itself, and looks them up. Two runs are the
//! same until one such path differs, so both use that one. A path that only one uses is never blamed.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use events::FileAccess;
use seed::scenario::Scenario;

use crate::hash::short_hash;
use crate::program_files::State;
use crate::start_date::checkout_of;

const NAME_CHARS: usize = 4;
const STATE_CHARS: usize = 2;

/// The paths that runs have used, by their fingerprints.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct UsedFiles {
    /// Executables and libraries.
    pub code: BTreeMap<String, String>,
    pub others: BTreeMap<String, String>,
}

impl UsedFiles {
    pub fn new(scenario: &Scenario, states: Vec<(String, FileAccess, State)>) -> UsedFiles {
        let hosts =
            scenario.node_settings().into_iter().chain(scenario.workload_settings().concat());
        let projects = hosts.filter_map(|it| it.get("project").cloned()).chain([String::new()]);
        let projects = projects.filter_map(|it| Path::new(".").join(it).canonicalize().ok());
        let checkouts: BTreeSet<PathBuf> = projects.map(|it| checkout_of(&it).into()).collect();
        let portable = |path: &str| {
            let mut inside =
                checkouts.iter().rev().filter_map(|it| Path::new(path).strip_prefix(it).ok());
            inside.next().map_or(path.to_string(), |rest| format!("./{}", rest.display()))
        };
        let mut files = UsedFiles::default();
        for (path, access, state) in states {
            let name = path.rsplit('/').next().unwrap_or_default();
            let is_code = access == FileAccess::Read
                && matches!(state, State::File { is_executable, .. } if is_executable || name.contains(".so"));
            let state = match state {
                State::Unknown => continue,
                // The header has the mtime of the source, which is compared itself.
                State::File { size, .. } if name.ends_with(".pyc") => size.to_string(),
                State::File { size, hash, .. } => format!("{size} {hash:?}"),
                State::LeadsTo(target) => portable(&target),
                // Programs do not see the bytecode of the project.
                State::Names(names) => names.into_iter().filter(|it| it != "__pycache__").collect(),
                other => format!("{other:?}"),
            };
            if is_code {
                // Another version of a library has another name, and may be in another directory.
                let stem = name.split(".so").next().unwrap_or_default();
                files.code.insert(fingerprint(stem, &(portable(&path) + &state)), path);
            } else {
                let kind =
                    if access == FileAccess::FailedLookup { FileAccess::Lookup } else { access };
                files
                    .others
                    .insert(fingerprint(&format!("{kind:?} {}", portable(&path)), &state), path);
            }
        }
        files
    }
}

fn fingerprint(name: &str, state: &str) -> String {
    let encode = |text: &str| {
        let hash =
            u64::from_str_radix(&short_hash(text.as_bytes()), 16).expect("it is hexadecimal");
        URL_SAFE_NO_PAD.encode(hash.to_be_bytes())
    };
    format!("{}{}", &encode(name)[..NAME_CHARS], &encode(state)[..STATE_CHARS])
}

/// The paths among `here` that the joined fingerprints in `recorded` have with another state.
pub(super) fn differing<'a>(
    recorded: &str,
    here: &'a BTreeMap<String, String>,
) -> impl Iterator<Item = &'a str> {
    let (recorded, _) = recorded.as_bytes().as_chunks::<{ NAME_CHARS + STATE_CHARS }>();
    let names: BTreeSet<&[u8]> = recorded.iter().map(|it| &it[..NAME_CHARS]).collect();
    let whole: BTreeSet<&[u8]> = recorded.iter().map(|it| &it[..]).collect();
    let differs = move |it: &[u8]| names.contains(&it[..NAME_CHARS]) && !whole.contains(it);
    here.iter().filter(move |(it, _)| differs(it.as_bytes())).map(|(_, path)| path.as_str())
}
