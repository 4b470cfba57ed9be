//! The output of `state`. For each host, it first lists the simulator's view: boots, tasks and what
//! they wait for, durable and dirty bytes per file, connections and memory. It then lists the
//! latest value of each field in the events that the node emitted.

use std::collections::BTreeMap;

use report::table::{render_table, table_row};
use report::text::{format_thousands, format_virtual_time};
use seed::world::{HostStateSnapshot, WorldSnapshot};
use serde::Serialize;

/// The state as text.
pub fn render_text(scenario: &str, seed: u64, snapshot: &WorldSnapshot) -> String {
    let mut text = format!(
        "{scenario}   seed {seed}   at {} s, in phase {}\n",
        format_virtual_time(snapshot.at),
        snapshot.phase
    );
    for host in &snapshot.hosts {
        text.push_str(&render_host_state(host));
    }
    if !snapshot.links.is_empty() {
        let rows = snapshot
            .links
            .iter()
            .map(|(from, to, problem)| table_row([&format!("{from} -> {to}"), problem]));
        text.push_str(&format!("\nlinks\n{}", render_table(rows.collect(), 4, None)));
    }
    text
}

fn render_host_state(host: &HostStateSnapshot) -> String {
    let off = host.clock.1;
    let sign = if off < 0 { "-" } else { "+" };
    let mut text = format!(
        "\n{}   {}, boot {}, wall clock {sign}{} ms\n",
        host.name,
        host.state,
        host.boots,
        host::unit::show_millis(off.unsigned_abs())
    );
    let mut part = |name: &str, rows: Vec<Vec<String>>, right: Option<usize>| {
        if rows.len() > usize::from(right.is_some()) {
            text.push_str(&format!("  {name}\n{}", render_table(rows, 4, right)));
        }
    };
    let tasks = host.tasks.iter().map(|(thread, task, what, n)| {
        let many = if *n > 1 { format!("x{n}") } else { String::new() };
        let waits =
            if what.is_empty() { "runnable, or waiting for another task" } else { "waits for " };
        table_row([thread, task, &many, &format!("{waits}{what}")])
    });
    part("tasks (thread, task)", tasks.collect(), None);
    let mut files = vec![table_row(["", "bytes", "durable", "dirty"])];
    files.extend(
        host.files
            .iter()
            .map(|(path, len, durable, dirty)| counts_row(path, &[*len, *durable, *dirty])),
    );
    part("files", files, Some(1));
    let mut connections = vec![table_row(["", "open", "bytes in flight", "messages waiting"])];
    connections.extend(
        host.connections
            .iter()
            .map(|(peer, open, bytes, frames)| counts_row(peer, &[*open, *bytes, *frames])),
    );
    part("connections", connections, Some(1));
    part("memory", memory_table_rows(host), Some(1));
    let latest = latest_event_fields(host)
        .into_iter()
        .map(|f| table_row([&f.source, &f.name, &f.value, &format_virtual_time(f.at), &f.event]));
    part("latest event fields (source, field, value, time, event)", latest.collect(), None);
    text
}

fn counts_row(name: &str, counts: &[u64]) -> Vec<String> {
    std::iter::once(name.to_string()).chain(counts.iter().map(format_thousands)).collect()
}

/// Returns the rows of a host's memory table: the node's reservations, and the totals of its
/// process. Client hosts have no reservations.
fn memory_table_rows(host: &HostStateSnapshot) -> Vec<Vec<String>> {
    let (live, garbage, max) = host.memory;
    let mut rows = vec![table_row(["", "bytes", "reservations"])];
    rows.extend(host.claims.iter().map(|(what, bytes, count)| counts_row(what, &[*bytes, *count])));
    let totals = [("live", live), ("garbage", garbage), ("peak", max)];
    let held = totals.into_iter().filter(|_| max > 0);
    rows.extend(held.map(|(what, bytes)| table_row([what, &format_thousands(bytes), ""])));
    rows
}

/// The latest value of one field of a node's events.
#[derive(Serialize)]
struct LatestEventField {
    source: String,
    #[serde(rename = "field")]
    name: String,
    value: String,
    #[serde(rename = "at_ns")]
    at: u64,
    event: String,
}

/// Returns the latest value of each field, across all events of a source. An event without fields
/// is listed under its own name.
fn latest_event_fields(host: &HostStateSnapshot) -> Vec<LatestEventField> {
    let mut latest = BTreeMap::new();
    let mut by_time: Vec<_> = host.said.iter().collect();
    by_time.sort_by_key(|(source, word, at, _)| (source.clone(), *at, word.clone()));
    for (source, word, at, text) in by_time {
        for (name, value) in parse_debug_fields(text, word) {
            let field = LatestEventField {
                source: source.clone(),
                name,
                value,
                at: *at,
                event: word.clone(),
            };
            latest.insert((source, field.name.clone()), field);
        }
    }
    latest.into_values().collect()
}

/// Parses an event's `Debug` output, such as `Name { a: 1, b: [2, 3] }`, into (field, value) pairs.
fn parse_debug_fields(text: &str, word: &str) -> Vec<(String, String)> {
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

#[derive(Serialize)]
struct ClusterStateJson<'a> {
    scenario: &'a str,
    seed: u64,
    at_ns: u64,
    phase: &'a str,
    hosts: Vec<HostStateJson<'a>>,
    links: Vec<LinkStateJson<'a>>,
}

#[derive(Serialize)]
struct HostStateJson<'a> {
    host: &'a str,
    boots: u32,
    state: &'a str,
    mono_ns: u64,
    wall_off_ns: i64,
    tasks: Vec<TaskJson<'a>>,
    files: Vec<FileStateJson<'a>>,
    connections: Vec<ConnectionJson<'a>>,
    memory: HostMemoryJson<'a>,
    said: Vec<LatestEventField>,
}

#[derive(Serialize)]
struct TaskJson<'a> {
    thread: &'a str,
    task: &'a str,
    waits_for: &'a str,
    count: u64,
}

#[derive(Serialize)]
struct FileStateJson<'a> {
    path: &'a str,
    bytes: u64,
    durable_bytes: u64,
    dirty_bytes: u64,
}

#[derive(Serialize)]
struct ConnectionJson<'a> {
    peer: &'a str,
    open: u64,
    bytes_out: u64,
    frames_waiting: u64,
}

#[derive(Serialize)]
struct HostMemoryJson<'a> {
    live_bytes: u64,
    garbage_bytes: u64,
    held_max_bytes: u64,
    claims: Vec<MemoryReservationJson<'a>>,
}

#[derive(Serialize)]
struct MemoryReservationJson<'a> {
    what: &'a str,
    bytes: u64,
    count: u64,
}

#[derive(Serialize)]
struct LinkStateJson<'a> {
    from: &'a str,
    to: &'a str,
    wrong: &'a str,
}

/// The state as one line of JSON.
pub fn render_json(scenario: &str, seed: u64, snapshot: &WorldSnapshot) -> String {
    runner::json::to_json_line(&ClusterStateJson {
        scenario,
        seed,
        at_ns: snapshot.at,
        phase: &snapshot.phase,
        hosts: snapshot.hosts.iter().map(host_json).collect(),
        links: snapshot
            .links
            .iter()
            .map(|(from, to, wrong)| LinkStateJson { from, to, wrong })
            .collect(),
    })
}

fn host_json(host: &HostStateSnapshot) -> HostStateJson<'_> {
    let tasks = host.tasks.iter().map(|(thread, task, waits_for, count)| TaskJson {
        thread,
        task,
        waits_for,
        count: *count,
    });
    let files = host.files.iter().map(|(path, bytes, durable, dirty)| FileStateJson {
        path,
        bytes: *bytes,
        durable_bytes: *durable,
        dirty_bytes: *dirty,
    });
    let connections = host.connections.iter().map(|(peer, open, bytes, frames)| ConnectionJson {
        peer,
        open: *open,
        bytes_out: *bytes,
        frames_waiting: *frames,
    });
    let claims = host.claims.iter().map(|(what, bytes, count)| MemoryReservationJson {
        what,
        bytes: *bytes,
        count: *count,
    });
    let (live_bytes, garbage_bytes, held_max_bytes) = host.memory;
    HostStateJson {
        host: &host.name,
        boots: host.boots,
        state: host.state,
        mono_ns: host.clock.0,
        wall_off_ns: host.clock.1,
        tasks: tasks.collect(),
        files: files.collect(),
        connections: connections.collect(),
        memory: HostMemoryJson {
            live_bytes,
            garbage_bytes,
            held_max_bytes,
            claims: claims.collect(),
        },
        said: latest_event_fields(host),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_fields_are_parsed() {
        let pairs =
            parse_debug_fields("Leader { term: 2, voters: [1, 2], text: \"a, b\" }", "leader");
        let text: Vec<String> = pairs.iter().map(|(n, v)| format!("{n}={v}")).collect();
        assert_eq!(text, ["term=2", "voters=[1, 2]", "text=\"a, b\""]);
        assert_eq!(
            parse_debug_fields("StopAsked", "stop_asked"),
            [("stop_asked".into(), "seen".into())]
        );
    }
}
