//! Writes the scenario that a `storm` command line stands for. Its faults come from `default.toml`; the
//! cluster, the clients and the checks come from the arguments. The result is an ordinary scenario file,
//! which users can edit and pass to any other command.

use std::time::Duration;

use host::settings::nearest;

use super::{Args, Journal, Speaks};
use host::text::quoted;
use kernel::error::Error;
use kernel::text::toml_string;

const DEFAULT: &str = include_str!("default.toml");
/// The comments in `default.toml` that start all of its faults, and those that need several hosts.
const ALL_FAULTS: &str = "# Faults on any number of hosts.";
const CLUSTER_FAULTS: &str = "# Faults between two or more hosts.";
/// The time from boot to the first request, as `default.toml` assumes it.
const CLIENT_DELAY: Duration = Duration::from_secs(1);

/// A server that is known by name.
struct Known {
    name: &'static str,
    speaks: Speaks,
    port: u16,
    /// An option that it needs before it serves other hosts, with its value.
    option: Option<[&'static str; 2]>,
}

const UNPROTECTED: Option<[&str; 2]> = Some(["--protected-mode", "no"]);
const KNOWN: &[Known] = &[
    Known { name: "redis-server", speaks: Speaks::Redis, port: 6379, option: UNPROTECTED },
    Known { name: "valkey-server", speaks: Speaks::Redis, port: 6379, option: UNPROTECTED },
    Known { name: "memcached", speaks: Speaks::Memcached, port: 11211, option: None },
];

impl Args {
    /// The program's file name.
    pub(super) fn name(&self) -> &str {
        self.command[0].rsplit('/').next().unwrap_or(&self.command[0])
    }

    fn known(&self) -> Option<&'static Known> {
        KNOWN.iter().find(|known| known.name == self.name())
    }

    /// A note for each word that looks like a mistyped placeholder.
    pub(super) fn placeholder_notes(&self) -> Vec<String> {
        let known = ["id", "host", "hosts", "peers", "here"];
        let braced =
            self.command.iter().chain(&self.client).flat_map(|word| word.split('{').skip(1));
        let words = braced.filter_map(|rest| rest.split(['}', ':']).next());
        let note = |word: &str| {
            let near = nearest(word, known).filter(|_| !known.contains(&word))?;
            Some(format!(
                "note: `{{{word}}}` reaches the program as it is; `{{{near}}}` is known\n"
            ))
        };
        words.filter_map(note).collect()
    }

    /// The text of the scenario.
    pub(super) fn scenario(&self) -> Result<String, Error> {
        let duration = host::unit::show(CLIENT_DELAY + self.duration);
        let end =
            if self.calm { Some(ALL_FAULTS) } else { (self.hosts == 1).then_some(CLUSTER_FAULTS) };
        let faults = end.and_then(|end| DEFAULT.split_once(end)).map_or(DEFAULT, |(kept, _)| kept);
        Ok(format!(
            "title = {}\nduration = \"{duration}\"\n{}\n\n{}\n{}\n{}",
            toml_string(&format!("{} in the stock storm", self.name())),
            faults.replace("{duration}", &duration).trim_end(),
            self.cluster(),
            self.workload()?,
            self.checks()
        ))
    }

    fn cluster(&self) -> String {
        let option = self.known().and_then(|known| known.option);
        let option = option.filter(|[name, _]| !self.command.iter().any(|word| word == name));
        let command = self.command.iter().map(String::as_str).chain(option.into_iter().flatten());
        let line =
            |words: &mut dyn Iterator<Item = &str>| words.map(quoted).collect::<Vec<_>>().join(" ");
        let settings = [
            ("run", line(&mut { command })),
            ("others", self.others.clone().unwrap_or_default()),
            ("env", line(&mut self.env.iter().map(String::as_str))),
            ("files", line(&mut self.files.iter().map(String::as_str))),
            (
                "journal",
                if self.journal == Journal::Posix { "posix".into() } else { String::new() },
            ),
        ];
        let head =
            format!("[cluster]\nnode = \"program\"\nhosts = {}\n\n[cluster.config]\n", self.hosts);
        head + &assignments(settings)
    }

    fn workload(&self) -> Result<String, Error> {
        let own = match &self.client {
            Some(client) => {
                let run = toml_string(client);
                format!(
                    "kind = \"program\"\nrun = {run}\nthink = \"100ms..300ms\"\nwithin = \"20s\"\n"
                )
            }
            None => {
                let (speaks, port) = self.protocol()?;
                let word = format!("{speaks:?}").to_lowercase();
                format!(
                    "kind = \"wire_put\"\nprotocol = \"{word}\"\nport = {port}\nthink = \"10ms..50ms\"\n"
                )
            }
        };
        let clients = self.clients.unwrap_or(if self.client.is_some() { 1 } else { 4 });
        let delay = host::unit::show(CLIENT_DELAY);
        // The count is as many as there is time for.
        Ok(format!(
            "[[workload]]\n{own}clients = {clients}\ndelay = \"{delay}\"\ncount = 1000000\n"
        ))
    }

    fn checks(&self) -> String {
        let mut always = vec!["\"acked_durable\""];
        always.extend((!self.checks.allow_stale_reads).then_some("\"linearizable\""));
        always.extend(self.client.is_some().then_some("\"command_succeeds\""));
        let settings = self.checks.settings().map(|(key, value)| (key, value.unwrap_or_default()));
        format!("[check]\nalways = [{}]\n{}", always.join(", "), assignments(settings))
    }

    /// The built-in clients' protocol and port.
    fn protocol(&self) -> Result<(Speaks, u16), Error> {
        let speaks = self.speaks.or(self.known().map(|known| known.speaks));
        let typed = self.command.iter().position(|word| word == "--port" || word == "-p");
        let typed = typed.and_then(|at| self.command.get(at + 1)?.parse().ok());
        let port = self.port.or(typed).or(self.known().map(|known| known.port));
        match (speaks, port) {
            (Some(speaks), Some(port)) => Ok((speaks, port)),
            (None, _) => Err(Error::usage(format!(
                "what does `{}` speak? Say `--speaks redis`, `memcached` or `http`, or give a client of your \
                 own: `--client COMMAND`",
                self.name()
            ))),
            (_, None) => Err(Error::usage("on which port does it listen? Say `--port`")),
        }
    }
}

/// A line of TOML for each value that is not empty.
fn assignments<const N: usize>(settings: [(&str, String); N]) -> String {
    let set = settings.iter().filter(|(_, value)| !value.is_empty());
    set.map(|(key, value)| format!("{key} = {}\n", toml_string(value))).collect()
}
