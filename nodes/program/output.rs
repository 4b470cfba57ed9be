//! Prints the results of client commands as text or JSON, and maps them to exit codes. `get` writes
//! only the raw value, so that it can be piped. `range` writes one line per key with the key,
//! version and value, separated by tabs and escaped like Rust byte strings. Everything other than
//! results goes to stderr. In JSON, a value is in `value` if it is UTF-8, and in `value_hex`
//! otherwise.
//!
//! Not supported: colours, and output formats specific to one command.

use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;

use bytes::Bytes;
use host::{Member, Members};
use serde_json::{Value, json};
use store::client::{GetResult, Item, Membership, Outcome, RangeResult, Status};

use super::args::OutputFormat;
use super::{CliError, print_stderr};

const VERSION_MISMATCH_MESSAGE: &str = "the key is not at the expected version";

/// The member id and status of the node at an address, or the reason why it did not respond.
pub type StatusResult = Result<(u64, Status), String>;

/// The result of a client command.
pub enum CommandResult {
    /// The command was applied. A leadership transfer has no version.
    Done { version: Option<u64> },
    /// A value was found.
    Value { version: u64, value: Bytes },
    /// The keys of a range. `has_more` is set if there are further keys after the last one.
    Items { items: Vec<Item>, has_more: bool },
    /// The cluster's membership.
    Members { members: Membership },
    /// A compare-and-set was not applied, because the key is at `current_version`.
    VersionMismatch { current_version: u64 },
    /// The command was definitely not applied.
    NotApplied { reason: String },
    /// The command may or may not have been applied.
    OutcomeUnknown { reason: String },
    /// A read got no response.
    ReadUnanswered { reason: String },
}

impl From<Outcome> for CommandResult {
    fn from(outcome: Outcome) -> CommandResult {
        match outcome {
            Outcome::Ok { version } => {
                CommandResult::Done { version: Some(version).filter(|v| *v > 0) }
            }
            Outcome::Mismatch { version } => {
                CommandResult::VersionMismatch { current_version: version }
            }
            Outcome::Fail(why) => CommandResult::NotApplied { reason: why.to_string() },
            Outcome::Unknown => CommandResult::OutcomeUnknown {
                reason: "the command may have been applied, or may still be".to_string(),
            },
        }
    }
}

impl From<GetResult> for CommandResult {
    fn from(result: GetResult) -> CommandResult {
        match result {
            GetResult::Value { version, value, .. } => CommandResult::Value { version, value },
            GetResult::Missing => {
                CommandResult::NotApplied { reason: "there is no such key".to_string() }
            }
            GetResult::Fail(why) => CommandResult::ReadUnanswered { reason: why.to_string() },
        }
    }
}

impl From<RangeResult> for CommandResult {
    fn from(listing: RangeResult) -> CommandResult {
        match listing {
            RangeResult::Items { items, more } => CommandResult::Items { items, has_more: more },
            RangeResult::Fail(why) => CommandResult::ReadUnanswered { reason: why.to_string() },
        }
    }
}

impl CommandResult {
    /// Returns the JSON `outcome` keyword and the exit code.
    fn keyword_and_exit_code(&self) -> (&'static str, u8) {
        match self {
            CommandResult::Done { .. } | CommandResult::Value { .. } => ("done", 0),
            CommandResult::Items { .. } | CommandResult::Members { .. } => ("done", 0),
            CommandResult::VersionMismatch { .. } | CommandResult::NotApplied { .. } => {
                ("not_done", 1)
            }
            CommandResult::OutcomeUnknown { .. } => ("unknown", 6),
            CommandResult::ReadUnanswered { .. } => ("no_answer", 6),
        }
    }

    /// Returns the reason why the command has no result, if any.
    pub fn failure_reason(&self) -> Option<&str> {
        match self {
            CommandResult::NotApplied { reason }
            | CommandResult::OutcomeUnknown { reason }
            | CommandResult::ReadUnanswered { reason } => Some(reason),
            _ => None,
        }
    }

    fn to_json(&self, command: &str) -> Value {
        let mut object = json!({"command": command, "outcome": self.keyword_and_exit_code().0});
        match self {
            CommandResult::Done { version: None } => {}
            CommandResult::Done { version: Some(version) } => object["version"] = (*version).into(),
            CommandResult::Value { version, value } => {
                object["version"] = (*version).into();
                set_json_bytes_field(&mut object, "value", value);
            }
            CommandResult::Items { items, has_more: more } => {
                let items = items.iter().map(|item| {
                    let mut object = json!({"version": item.version});
                    set_json_bytes_field(&mut object, "key", &item.key);
                    set_json_bytes_field(&mut object, "value", &item.value);
                    object
                });
                object["items"] = items.collect();
                object["more"] = (*more).into();
            }
            CommandResult::Members { members } => {
                let Membership { index, voters, outgoing, learners } = members;
                object["since"] = (*index).into();
                object["voters"] = voters.clone().into();
                object["old_voters"] = outgoing.clone().into();
                object["learners"] = learners.clone().into();
            }
            CommandResult::VersionMismatch { current_version: version } => {
                object["version"] = (*version).into();
                object["why"] = VERSION_MISMATCH_MESSAGE.into();
            }
            CommandResult::NotApplied { reason }
            | CommandResult::OutcomeUnknown { reason }
            | CommandResult::ReadUnanswered { reason } => {
                object["why"] = (&**reason).into();
            }
        }
        object
    }
}

/// Prints a command's result, and returns the exit code.
pub fn print_result(
    command: &str,
    result: &CommandResult,
    format: OutputFormat,
) -> Result<ExitCode, CliError> {
    match result {
        _ if format == OutputFormat::Json => {
            write_stdout(format!("{}\n", result.to_json(command)).as_bytes())?
        }
        CommandResult::Done { version: None } => write_stdout(b"done\n")?,
        CommandResult::Done { version: Some(version) } => {
            write_stdout(format!("done, version {version}\n").as_bytes())?;
        }
        CommandResult::Value { value, .. } => write_stdout(value)?,
        CommandResult::Items { items, has_more } => {
            let line = |item: &Item| {
                let key = item.key.escape_ascii();
                let value = item.value.escape_ascii();
                format!("{key}\t{}\t{value}\n", item.version)
            };
            write_stdout(items.iter().map(line).collect::<String>().as_bytes())?;
            if *has_more {
                print_stderr("more keys follow the last one shown");
            }
        }
        CommandResult::Members { members } => write_stdout(format_membership(members).as_bytes())?,
        CommandResult::VersionMismatch { current_version: version } => {
            print_stderr(format_args!("not done: {VERSION_MISMATCH_MESSAGE}, but at {version}"));
        }
        CommandResult::NotApplied { reason } => print_stderr(format_args!("not done: {reason}")),
        CommandResult::OutcomeUnknown { reason } => print_stderr(format_args!("unknown: {reason}")),
        CommandResult::ReadUnanswered { reason } => {
            print_stderr(format_args!("no answer: {reason}"))
        }
    }
    Ok(ExitCode::from(result.keyword_and_exit_code().1))
}

/// Formats one line each for the voters, old voters and learners, omitting empty groups.
fn format_membership(members: &Membership) -> String {
    let Membership { voters, outgoing, learners, .. } = members;
    let kinds = [("voters", voters), ("old voters", outgoing), ("learners", learners)];
    let line = |(kind, ids): &(&str, &Vec<u64>)| {
        let ids: Vec<String> = ids.iter().map(|id| format!("n{id}")).collect();
        format!("{kind:<10}  {}\n", ids.join(" "))
    };
    kinds.iter().filter(|(_, ids)| !ids.is_empty()).map(line).collect()
}

/// Prints the status of each member. The exit code is 6 if none responded. If a node's id differs
/// from the one that `file` has for its address, returns an error after printing.
pub fn print_status(
    members: &Members,
    file: Option<&Path>,
    statuses: &[StatusResult],
    format: OutputFormat,
) -> Result<ExitCode, CliError> {
    let text = match format {
        OutputFormat::Human => format_status_table(members, file.is_some(), statuses),
        OutputFormat::Json => {
            let pairs = members.all.iter().zip(statuses);
            let all: Vec<Value> =
                pairs.map(|(m, statuses)| status_json(m, file.is_some(), statuses)).collect();
            format!("{}\n", json!({"command": "status", "members": all}))
        }
    };
    write_stdout(text.as_bytes())?;
    if format == OutputFormat::Human {
        statuses.iter().filter_map(|statuses| statuses.as_ref().err()).for_each(print_stderr);
    }
    let mismatches =
        file.map(|file| id_mismatch_messages(members, file, statuses)).unwrap_or_default();
    if !mismatches.is_empty() {
        return Err(CliError::bad_config_file(mismatches.join("; ")));
    }
    let none_responded = statuses.iter().all(Result::is_err);
    Ok(if none_responded { ExitCode::from(6) } else { ExitCode::SUCCESS })
}

/// Returns a message for each address whose node reports a different id than the config file.
fn id_mismatch_messages(members: &Members, file: &Path, statuses: &[StatusResult]) -> Vec<String> {
    let mismatch = |(member, statuses): (&Member, &StatusResult)| {
        let me = statuses.as_ref().ok()?.0;
        let file = file.display();
        let id = member.id;
        let addr = &member.client_addr;
        (me != id)
            .then(|| format!("the node at {addr} is n{me}, but {file} lists n{id} at that address"))
    };
    members.all.iter().zip(statuses).filter_map(mismatch).collect()
}

/// Returns the member id at an address: the one that the node reported, or else the one in the
/// config file.
fn reported_or_configured_id(
    member: &Member,
    from_file: bool,
    status: &StatusResult,
) -> Option<u64> {
    status.as_ref().ok().map(|(me, _)| *me).or(from_file.then_some(member.id))
}

fn status_json(member: &Member, from_file: bool, status: &StatusResult) -> Value {
    let mut object = json!({
        "member": reported_or_configured_id(member, from_file, status),
        "client": member.client_addr.0,
        "reachable": status.is_ok(),
    });
    match status {
        Ok((_, Status { leader, index, hash, keys, .. })) => {
            object["leader"] = (*leader).into();
            object["index"] = (*index).into();
            object["keys"] = (*keys).into();
            object["hash"] = format!("{hash:016x}").into();
        }
        Err(why) => object["why"] = (&**why).into(),
    }
    object
}

fn format_status_table(members: &Members, from_file: bool, statuses: &[StatusResult]) -> String {
    let cells = ["member", "address", "state", "index", "keys", "hash"].map(String::from);
    let mut rows = vec![cells];
    for (member, statuses) in members.all.iter().zip(statuses) {
        let id = reported_or_configured_id(member, from_file, statuses)
            .map_or("?".to_string(), |id| format!("n{id}"));
        let addr = member.client_addr.0.clone();
        rows.push(match statuses {
            Err(_) => [id, addr, "no answer".into(), "-".into(), "-".into(), "-".into()],
            Ok((me, Status { leader, index, hash, keys, .. })) => {
                let state = match *leader {
                    0 => "no leader".to_string(),
                    leader if leader == *me => "leads".to_string(),
                    leader => format!("follows n{leader}"),
                };
                let hash = format!("{hash:016x}");
                [id, addr, state, index.to_string(), keys.to_string(), hash]
            }
        });
    }
    let widths = std::array::from_fn::<usize, 6, _>(|column| {
        rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0)
    });
    let line = |row: &[String; 6]| {
        let padded = row.iter().zip(widths).enumerate().map(|(column, (cell, width))| {
            let is_numeric = (3..5).contains(&column);
            if is_numeric { format!("{cell:>width$}") } else { format!("{cell:<width$}") }
        });
        format!("{}\n", padded.collect::<Vec<_>>().join("  ").trim_end())
    };
    rows.iter().map(line).collect()
}

/// Sets the field `name` if `bytes` is UTF-8, and `name_hex` otherwise.
fn set_json_bytes_field(object: &mut Value, name: &str, bytes: &[u8]) {
    match std::str::from_utf8(bytes) {
        Ok(text) => object[name] = text.into(),
        Err(_) => object[format!("{name}_hex")] = hex_encode(bytes).into(),
    }
}

fn hex_encode(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn write_stdout(bytes: &[u8]) -> Result<(), CliError> {
    let mut stdout = io::stdout().lock();
    let written = stdout.write_all(bytes).and_then(|()| stdout.flush());
    written.map_err(|why| CliError::io(format!("stdout: {why}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_table_shows_leader_and_unreachable_members() {
        let member = |id: u64| Member::new(id, "h:1", format!("h:{id}000").as_str());
        let members = Members { me: 0, all: (1..=3).map(member).collect() };
        let leading = Status { leader: 1, index: 12, hash: 255, keys: 3 };
        let leaderless = Status { leader: 0, index: 9, ..leading };
        let statuses =
            [Ok((3, Status { leader: 3, ..leading })), Err("away".into()), Ok((1, leaderless))];
        let expected = "\
member  address  state      index  keys  hash
n3      h:1000   leads         12     3  00000000000000ff
?       h:2000   no answer      -     -  -
n1      h:3000   no leader      9     3  00000000000000ff
";
        assert_eq!(format_status_table(&members, false, &statuses), expected);
        assert!(format_status_table(&members, true, &statuses).contains("n2      h:2000"));
        assert_eq!(status_json(&members.all[1], false, &statuses[1])["why"], "away");
        let mismatches = id_mismatch_messages(&members, Path::new("x.toml"), &statuses);
        assert_eq!(mismatches[0], "the node at h:1000 is n3, but x.toml lists n1 at that address");
        assert_eq!(mismatches.len(), 2);
    }

    #[test]
    fn json_encodes_every_result_and_binary_values() {
        let text = CommandResult::Value { version: 3, value: Bytes::from_static(b"hello") };
        assert_eq!(text.to_json("get")["value"], "hello");
        let bytes = CommandResult::Value { version: 3, value: Bytes::from_static(&[0xff, 0]) };
        assert_eq!(bytes.to_json("get")["value_hex"], "ff00");
        let mismatch = CommandResult::from(Outcome::Mismatch { version: 7 });
        assert_eq!(
            (mismatch.keyword_and_exit_code().1, &mismatch.to_json("cas")["version"]),
            (1, &json!(7))
        );
        let unknown = CommandResult::from(Outcome::Unknown);
        assert_eq!(
            (unknown.keyword_and_exit_code().1, &unknown.to_json("put")["outcome"]),
            (6, &json!("unknown"))
        );
        let no_answer = CommandResult::from(GetResult::Fail("away"));
        assert_eq!(
            (no_answer.keyword_and_exit_code().1, &no_answer.to_json("get")["outcome"]),
            (6, &json!("no_answer"))
        );
        assert_eq!(CommandResult::from(GetResult::Missing).keyword_and_exit_code().1, 1);
        let learners = vec![4];
        let members = Membership { index: 9, voters: vec![1, 3], outgoing: vec![], learners };
        assert_eq!(format_membership(&members), "voters      n1 n3\nlearners    n4\n");
        let members = CommandResult::Members { members }.to_json("members");
        assert_eq!((&members["voters"], &members["since"]), (&json!([1, 3]), &json!(9)));
    }
}
