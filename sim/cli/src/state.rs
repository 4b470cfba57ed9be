//! `state SCENARIO --seed N --at T`: how things stand at an instant. Kernel facts come first (boots, tasks
//! and what they wait for, durable and dirty bytes of each file, connections, links), then what the node
//! itself said last: each field of each kind of event with the value that it had when it was last
//! recorded. The run ends there and is not judged. The instant counts from the start of the run, as in
//! stories; the last one there is, is `end`.
//!
//! In JSON one object: `{scenario, seed, at_ns, phase, hosts: [{host, boots, state, mono_ns, wall_off_ns,
//! tasks, files, connections, said}], links}`.

use host::unit::parse_instant;
use kernel::history::Trace;
use kernel::outcome::exit;
use kernel::run::Options;
use kernel::world::{HostSight, Sight};
use serde_json::{Value, json};

use crate::args::ChangeArgs;
use crate::args::{Format, seed};
use kernel::error::Error;
use kernel::session::{Session, known};
use report::table::{row, table};
use report::terminal::out;
use report::text::{grouped, instant};

/// `state`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// A scenario's name, or a path that ends in .toml.
    pub scenario: String,
    /// The seed [default: that of --plan, else MADSIM_TEST_SEED, else 0].
    #[arg(long, value_parser = seed)]
    pub seed: Option<u64>,
    /// The instant, from the start of the run: `1.25s`, `'1.445 976'` as in stories, or `end`.
    #[arg(long, value_name = "TIME", value_parser = moment)]
    pub at: u64,
    /// Only this host: n1, c2; may be given several times.
    #[arg(long = "host", value_name = "HOST")]
    pub hosts: Vec<String>,
    #[command(flatten)]
    pub changes: ChangeArgs,
    /// For people or machines.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
}

/// Where to look, in nanoseconds; the greatest number is where the run ends by itself.
fn moment(text: &str) -> Result<u64, String> {
    if text.trim() == "end" { Ok(u64::MAX) } else { parse_instant(text) }
}

/// Runs a seed up to the instant and prints how things stand.
pub fn state(session: &Session, args: &Args) -> Result<i32, Error> {
    let scenario = session.scenario(&args.scenario, &args.changes.sets)?;
    let options = session.options(&scenario, args.seed, &args.changes, Trace::Off)?;
    let seed = options.seed;
    let options = Options { look_at: Some(args.at), ..options };
    let outcome = kernel::run::run(&scenario, session.registry, &options).map_err(Error::data)?;
    let Some(mut sight) = outcome.sight else {
        let text =
            format!("the run ends at {} s, before that instant", instant(outcome.virtual_ns));
        return Err(Error::usage(text));
    };
    for host in &args.hosts {
        known(host, sight.hosts.iter().map(|h| h.name.as_str()), "there is no host")?;
    }
    if !args.hosts.is_empty() {
        sight.hosts.retain(|h| args.hosts.contains(&h.name));
        sight.links.retain(|(from, to, _)| args.hosts.iter().any(|h| h == from || h == to));
    }
    out(&match args.format {
        Format::Json => format!("{}\n", report(&scenario.name, seed, &sight)),
        Format::Human => render(&scenario.name, seed, &sight),
    });
    Ok(exit::OK)
}

fn render(scenario: &str, seed: u64, sight: &Sight) -> String {
    let mut text = format!(
        "{scenario}   seed {seed}   at {} s, in phase {}\n",
        instant(sight.at),
        sight.phase
    );
    for host in &sight.hosts {
        text.push_str(&render_host(host));
    }
    if !sight.links.is_empty() {
        let rows =
            sight.links.iter().map(|(from, to, wrong)| row([&format!("{from} -> {to}"), wrong]));
        text.push_str(&format!("\nlinks\n{}", table(rows.collect(), 4, None)));
    }
    text
}

fn render_host(host: &HostSight) -> String {
    let off = host.clock.1;
    let sign = if off < 0 { "-" } else { "+" };
    let mut text = format!(
        "\n{}   {}, boot {}, wall clock {sign}{} ms\n",
        host.name,
        host.state,
        host.boots,
        host::unit::millis(off.unsigned_abs())
    );
    let mut part = |name: &str, rows: Vec<Vec<String>>, right: Option<usize>| {
        if rows.len() > usize::from(right.is_some()) {
            text.push_str(&format!("  {name}\n{}", table(rows, 4, right)));
        }
    };
    let tasks = host.tasks.iter().map(|(thread, task, what, n)| {
        let many = if *n > 1 { format!("x{n}") } else { String::new() };
        let waits = if what.is_empty() { "waits within the node" } else { "waits for " };
        row([thread, task, &many, &format!("{waits}{what}")])
    });
    part("tasks (thread, task)", tasks.collect(), None);
    let mut files = vec![row(["", "bytes", "durable", "dirty"])];
    files.extend(host.files.iter().map(|(path, len, durable, dirty)| {
        row([path, &grouped(*len), &grouped(*durable), &grouped(*dirty)])
    }));
    part("files", files, Some(1));
    let mut connections = vec![row(["", "open", "bytes out", "frames waiting"])];
    connections.extend(host.connections.iter().map(|(peer, open, bytes, frames)| {
        row([peer, &grouped(*open), &grouped(*bytes), &grouped(*frames)])
    }));
    part("connections", connections, Some(1));
    part("memory", memory(host), Some(1));
    let said = fields(host)
        .into_iter()
        .map(|f| row([&f.source, &f.name, &f.value, &instant(f.at), &f.event]));
    part("said last (source, field, value, when, in which event)", said.collect(), None);
    text
}

/// What the host's node claims, and what its process holds; a client's claims nothing.
fn memory(host: &HostSight) -> Vec<Vec<String>> {
    let (live, garbage, max) = host.memory;
    let mut rows = vec![row(["", "bytes", "claims"])];
    let claims = host.claims.iter();
    rows.extend(claims.map(|(what, bytes, count)| row([what, &grouped(*bytes), &grouped(*count)])));
    let totals = [("live", live), ("garbage", garbage), ("most held", max)];
    let held = totals.into_iter().filter(|_| max > 0);
    rows.extend(held.map(|(what, bytes)| row([what, &grouped(bytes), ""])));
    rows
}

/// A field of an event as its node last recorded it.
struct Said {
    source: String,
    name: String,
    value: String,
    at: u64,
    event: String,
}

/// The last value of each field, over all events of a source; an event without fields stands for itself.
fn fields(host: &HostSight) -> Vec<Said> {
    let mut out: Vec<Said> = Vec::new();
    let mut by_time: Vec<_> = host.said.iter().collect();
    by_time.sort_by_key(|(source, word, at, _)| (source.clone(), *at, word.clone()));
    for (source, word, at, text) in by_time {
        for (name, value) in split(text, word) {
            let said = Said { source: source.clone(), name, value, at: *at, event: word.clone() };
            match out.iter_mut().find(|s| s.source == said.source && s.name == said.name) {
                Some(known) => *known = said,
                None => out.push(said),
            }
        }
    }
    out.sort_by(|a, b| (&a.source, &a.name).cmp(&(&b.source, &b.name)));
    out
}

/// The fields of an event as it is debugged: `Name { a: 1, b: [2, 3] }`.
fn split(text: &str, word: &str) -> Vec<(String, String)> {
    let inner = text.split_once(" { ").and_then(|(_, rest)| rest.strip_suffix(" }"));
    let Some(inner) = inner else { return vec![(word.to_string(), "seen".to_string())] };
    let mut out = Vec::new();
    let mut depth = 0i32;
    let mut quoted = false;
    let mut from = 0;
    let mut field = |piece: &str| {
        if let Some((name, value)) = piece.trim().split_once(": ") {
            out.push((name.to_string(), value.to_string()));
        }
    };
    for (i, c) in inner.char_indices() {
        match c {
            '"' => quoted = !quoted,
            '(' | '[' | '{' if !quoted => depth += 1,
            ')' | ']' | '}' if !quoted => depth -= 1,
            ',' if !quoted && depth == 0 => {
                field(&inner[from..i]);
                from = i + 1;
            }
            _ => {}
        }
    }
    field(&inner[from..]);
    out
}

fn report(scenario: &str, seed: u64, sight: &Sight) -> Value {
    let host = |h: &HostSight| {
        json!({
            "host": h.name, "boots": h.boots, "state": h.state,
            "mono_ns": h.clock.0, "wall_off_ns": h.clock.1,
            "tasks": h.tasks.iter().map(|(thread, task, waits_for, count)| json!({
                "thread": thread, "task": task, "waits_for": waits_for, "count": count,
            })).collect::<Vec<_>>(),
            "files": h.files.iter().map(|(path, bytes, durable, dirty)| json!({
                "path": path, "bytes": bytes, "durable_bytes": durable, "dirty_bytes": dirty,
            })).collect::<Vec<_>>(),
            "connections": h.connections.iter().map(|(peer, open, bytes, frames)| json!({
                "peer": peer, "open": open, "bytes_out": bytes, "frames_waiting": frames,
            })).collect::<Vec<_>>(),
            "memory": json!({
                "live_bytes": h.memory.0, "garbage_bytes": h.memory.1, "held_max_bytes": h.memory.2,
                "claims": h.claims.iter().map(|(what, bytes, count)| json!({
                    "what": what, "bytes": bytes, "count": count,
                })).collect::<Vec<_>>(),
            }),
            "said": fields(h).iter().map(|f| json!({
                "source": f.source, "field": f.name, "value": f.value, "at_ns": f.at, "event": f.event,
            })).collect::<Vec<_>>(),
        })
    };
    json!({
        "scenario": scenario, "seed": seed, "at_ns": sight.at, "phase": sight.phase,
        "hosts": sight.hosts.iter().map(host).collect::<Vec<_>>(),
        "links": sight.links.iter().map(|(from, to, wrong)| json!({
            "from": from, "to": to, "wrong": wrong,
        })).collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_of_events_are_told_apart() {
        let pairs = split("Leader { term: 2, voters: [1, 2], text: \"a, b\" }", "leader");
        let text: Vec<String> = pairs.iter().map(|(n, v)| format!("{n}={v}")).collect();
        assert_eq!(text, ["term=2", "voters=[1, 2]", "text=\"a, b\""]);
        assert_eq!(split("StopAsked", "stop_asked"), [("stop_asked".into(), "seen".into())]);
    }

    #[test]
    fn a_moment_is_an_instant_or_the_end() {
        assert_eq!((moment("1.967"), moment("end")), (Ok(1_967_000_000), Ok(u64::MAX)));
        assert!(moment("2").is_err());
    }
}
