//! Builds a host's [`Program`] from a command line: splits it by shell rules, looks up the
//! executable as a shell would, and expands per-host placeholders.
//!
//! `{id}` is the host's number and `{host}` its name. `{peers}` lists the other hosts' names and
//! `{hosts}` all names, separated by commas. `{peers:7000}` appends a port to each name.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use host::Members;

use crate::{Journal, Program};

/// Where programs are looked for, after the folder from which the simulator was started.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// What every program finds around it. The last one keeps OpenSSL from asking the processor for random
/// numbers, which would differ from run to run. Source: OPENSSL_ia32cap(3), bit 62.
const ENV: &[&str] =
    &["HOME=/data", "USER=user", "LANG=C.UTF-8", "TZ=UTC", "OPENSSL_ia32cap=~0x4000000000000000"];

/// The words of a command line.
pub fn words(line: &str) -> Result<Vec<String>, String> {
    match shlex::split(line) {
        Some(words) if !words.is_empty() => Ok(words),
        Some(_) => Err("the command is missing".into()),
        None => Err(format!("unclosed quotation mark in `{line}`")),
    }
}

/// Where a program lies: a path is one already, a name is looked for.
pub fn find(name: &str) -> Result<PathBuf, String> {
    let here = std::env::current_dir()
        .map_err(|error| format!("cannot determine the current directory: {error}"))?;
    let places: Vec<PathBuf> = match name.contains('/') {
        true => vec![here.join(name)],
        false => PATH.split(':').map(|folder| Path::new(folder).join(name)).collect(),
    };
    let found = places.iter().find(|place| place.is_file());
    let found = found.ok_or_else(|| match name.contains('/') {
        true => format!("there is no file `{name}`"),
        false => format!("there is no program `{name}` in {}", PATH.replace(':', ", ")),
    })?;
    if found.metadata().is_ok_and(|data| data.mode() & 0o111 == 0) {
        return Err(format!("`{name}` is not executable; run `chmod +x {name}`"));
    }
    // Not where a link leads: some programs do what their name says.
    std::path::absolute(found).map_err(|error| format!("{}: {error}", found.display()))
}

/// Returns the path of a command line's executable, or an error if it cannot run in the simulator.
pub fn check(line: &str) -> Result<PathBuf, String> {
    let path = find(&words(line)?[0])?;
    crate::inspect::readable(&path)?;
    crate::watch::begin();
    Ok(path)
}

/// Fills in what differs from host to host.
fn fill(word: &str, me: &str, members: &Members) -> String {
    let names = |others: bool, port: &str| {
        let named = members.all.iter().filter(|m| !others || m.name != me);
        let port = if port.is_empty() { String::new() } else { format!(":{port}") };
        named.map(|m| format!("{}{port}", m.name)).collect::<Vec<_>>().join(",")
    };
    let mut out = word.replace("{id}", &members.me.to_string()).replace("{host}", me);
    for (key, others) in [("peers", true), ("hosts", false)] {
        out = out.replace(&format!("{{{key}}}"), &names(others, ""));
        while let Some((before, rest)) = out.split_once(&format!("{{{key}:")) {
            let Some((port, after)) = rest.split_once('}') else { break };
            out = format!("{before}{}{after}", names(others, port));
        }
    }
    out
}

impl Program {
    /// Builds the program that host `me` runs for the command `line`.
    pub fn new(line: &str, me: &str, members: &Members) -> Result<Program, String> {
        let mut args: Vec<String> =
            words(line)?.iter().map(|word| fill(word, me, members)).collect();
        let path = find(&args[0])?.display().to_string();
        let here = std::env::current_dir()
            .map_err(|error| format!("cannot determine the current directory: {error}"))?;
        // A program starts in another folder than the one in which its files were named.
        for arg in args[1..]
            .iter_mut()
            .filter(|arg| !arg.starts_with('/') && here.join(arg.as_str()).is_file())
        {
            *arg = here.join(arg.as_str()).display().to_string();
        }
        let behind = Path::new(&path).canonicalize().unwrap_or_default();
        let folders = [Path::new(&path), &behind]
            .map(|file| file.parent().map(Path::to_path_buf).unwrap_or_default());
        // A script that is named is meant to be found, and what lies beside it too.
        let named = args[1..].iter().filter_map(|arg| here.join(arg).canonicalize().ok());
        let beside = named
            .filter(|file| file.is_file())
            .filter_map(|file| Some(file.parent()?.to_path_buf()));
        let shown = [here.clone()]
            .into_iter()
            .chain(folders)
            .chain(beside)
            .map(|folder| folder.display().to_string());
        let path_of_programs = format!("PATH={}:{PATH}", here.display());
        Ok(Program {
            env: ENV.iter().map(|text| text.to_string()).chain([path_of_programs]).collect(),
            shown: shown.filter(|folder| folder != "/").collect(),
            path,
            args,
            folder: "/data".into(),
            files: BTreeMap::new(),
            members: members.clone(),
            journal: Journal::default(),
            cores: 2,
            framed: false,
            ends_with_first: false,
            hears: None,
            run: 0,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use host::{Addr, Member};

    fn members() -> Members {
        let member = |id| Member {
            id,
            name: format!("n{id}"),
            peer_addr: Addr(format!("n{id}:7000")),
            client_addr: Addr(format!("n{id}:8000")),
        };
        Members { me: 2, all: (1..=3).map(member).collect() }
    }

    #[test]
    fn each_host_gets_its_own_words() {
        let fill = |word| fill(word, "n2", &members());
        assert_eq!(fill("--id={id}"), "--id=2");
        assert_eq!(fill("{host}/{peers}"), "n2/n1,n3");
        assert_eq!(fill("{peers:7000} {hosts:80}"), "n1:7000,n3:7000 n1:80,n2:80,n3:80");
        assert_eq!(fill("{peers:7"), "{peers:7");
        assert_eq!(fill("{\"json\": 1}"), "{\"json\": 1}");
    }

    #[test]
    fn what_can_not_be_run_is_said() {
        assert_eq!(words("a 'b c'").unwrap(), ["a", "b c"]);
        assert!(words("a 'b").unwrap_err().contains("quotation"));
        assert!(words("  ").unwrap_err().contains("missing"));
        assert!(find("no-such-program").unwrap_err().contains("no program `no-such-program`"));
        assert!(find("./no-such-file").unwrap_err().contains("no file"));
    }
}
