//! Finds the environment variables that a test may read. Its processes repeat it without them, and so
//! might test another configuration than the user has chosen. They are not passed on, because a seed
//! must replay on any machine, and because reports would show their values.

use object::{Object, ObjectSection};

/// A shorter name occurs in an executable by chance.
const NAME_LEN_MIN: usize = 5;
/// The variables of shells, tools and common libraries contain one of these.
#[rustfmt::skip]
const USUAL_WORDS: [&str; 21] = [
    "CARGO", "RUST", "NEXTEST", "MADSIM", "WAVETANK", "UPDATE", "OUT_DIR", "PATH", "HOME", "TMPDIR", "XDG_",
    "HOSTNAME", "SHELL", "TERM", "COLOR", "COLUMNS", "LINES", "LANG", "LC_", "SSL_", "PROXY",
];

/// The variables with which the test, this process's parent, was started, and which it may read.
pub(super) fn named_in(executable: &str) -> Vec<String> {
    // That leaves out those which the test sets itself, as its processes will.
    let path = format!("/proc/{}/environ", std::os::unix::process::parent_id());
    let environment = std::fs::read(path).unwrap_or_default();
    let bytes = std::fs::read(executable).unwrap_or_default();
    let file = object::File::parse(&*bytes).ok();
    let constants = file.and_then(|file| file.section_by_name(".rodata")?.data().ok());
    select(&String::from_utf8_lossy(&environment), constants.unwrap_or_default())
}

fn select(environment: &str, constants: &[u8]) -> Vec<String> {
    let constants = String::from_utf8_lossy(constants);
    let names = environment.split('\0').filter_map(|entry| Some(entry.split_once('=')?.0));
    let is_unusual = |name: &&str| {
        name.len() >= NAME_LEN_MIN
            && !name.contains(char::is_lowercase)
            && !USUAL_WORDS.iter().any(|word| name.contains(word))
    };
    names.filter(is_unusual).filter(|name| constants.contains(name)).map(String::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unusual_variables_that_the_executable_names_are_listed() {
        let environment = "BACKEND=a=b\0RUST_LOG=info\0CI=1\0EDITOR=vi\0";
        assert_eq!(select(environment, b"\xffRUST_LOGBACKENDCI"), ["BACKEND"]);
    }
}
