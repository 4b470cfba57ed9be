//! The store's command-line client: one command, one result, one exit code. It runs on a diskless
//! `Machine`, because the store's client library gets time and connections from a `Host`, as nodes
//! do.
//!
//! Exit code 1 means that the command was definitely not applied, and 6 that the outcome is
//! unknown. A read without a response also exits with 6, because the key may or may not exist.
//!
//! Addresses on the command line may be in any order, and one is enough. Before sending the
//! command, the client queries each address for its member id, and one node for the other members'
//! addresses. The ids and addresses in a config file are trusted, except by `status`, which reports
//! mismatches.

use std::io::{self, Read};
use std::process::ExitCode;
use std::sync::mpsc;
use std::time::Duration;

use bytes::Bytes;
use host::real::Machine;
use host::{Addr, Member, Members};
use store::client::{Client, REASON_NO_REPLY};

use super::args::{ClientCommand, ClientOptions, ValueArgs};
use super::output::{self, CommandResult, StatusResult};
use super::{CliError, file, members, print_stderr};

/// Maximum size of a value read from a file or stdin. The store's own limit is lower.
const VALUE_BYTES_MAX: u64 = 64 << 20;

/// Timeout for discovering the members' ids and addresses. After it, the command is sent anyway.
const DISCOVERY_TIMEOUT: Duration = Duration::from_millis(500);

/// Runs a client command, prints its result and returns the exit code.
pub fn run_client_command(command: ClientCommand) -> Result<ExitCode, CliError> {
    match command {
        ClientCommand::Put { key, value, whom: options } => {
            let value = read_value_argument(value)?;
            run_operation(&options, "put", move |mut client, within| async move {
                client.put(key.as_bytes(), 1, value, within).await.into()
            })
        }
        ClientCommand::Get { key, whom: options } => {
            run_operation(&options, "get", move |mut client, within| async move {
                client.get(key.as_bytes(), within).await.into()
            })
        }
        ClientCommand::Delete { key, whom: options } => {
            run_operation(&options, "delete", move |mut client, within| async move {
                client.delete(key.as_bytes(), 1, within).await.into()
            })
        }
        ClientCommand::Cas { key, expected, value, whom: options } => {
            let value = read_value_argument(value)?;
            run_operation(&options, "cas", move |mut client, within| async move {
                client.compare_and_set(key.as_bytes(), 1, expected, value, within).await.into()
            })
        }
        ClientCommand::Range { from, to, limit, whom: options } => {
            run_operation(&options, "range", move |mut client, within| async move {
                client.range(from.as_bytes(), to.as_bytes(), limit, within).await.into()
            })
        }
        ClientCommand::Transfer { to, whom: options } => {
            run_operation(&options, "transfer", move |mut client, within| async move {
                client.transfer_leadership(to, within).await.into()
            })
        }
        ClientCommand::Members(subcommand) => {
            let (change, options) = subcommand.into_parts();
            run_operation(&options, "members", move |mut client, within| async move {
                members::run_membership_change(&mut client, change, within).await
            })
        }
        ClientCommand::Status { whom: options } => run_status_command(&options),
    }
}

/// Runs one operation on a new client, with the timeout from `--within`, and prints its result.
fn run_operation<T: Future<Output = CommandResult> + Send + 'static>(
    options: &ClientOptions,
    command: &'static str,
    perform: impl FnOnce(Client, Duration) -> T,
) -> Result<ExitCode, CliError> {
    let mut members = file::members_for_client(options)?;
    let within = options.within;
    let machine = Machine::diskless("client").start().map_err(client_start_failure)?;
    if options.config.is_none() {
        let statuses = query_statuses(&machine, &members, within.min(DISCOVERY_TIMEOUT))?;
        let others =
            discover_addresses(&machine, &members, &statuses, within.min(DISCOVERY_TIMEOUT));
        members = merge_discovered_members(&members, &statuses, &others);
    }
    let rx = spawn_with_client(&machine, &members, "ask", |client| perform(client, within));
    let result = rx.recv().map_err(|_| client_panic_failure(&machine))?;
    let code = output::print_result(command, &result, options.format)?;
    if result.failure_reason() == Some(REASON_NO_REPLY) {
        for statuses in query_statuses(&machine, &members, DISCOVERY_TIMEOUT)? {
            statuses.err().into_iter().for_each(|why| print_stderr(format_args!("  {why}")));
        }
    }
    Ok(code)
}

/// Prints the status of each member.
fn run_status_command(options: &ClientOptions) -> Result<ExitCode, CliError> {
    let members = file::members_for_client(options)?;
    let within = options.within;
    let machine = Machine::diskless("client").start().map_err(client_start_failure)?;
    let statuses = query_statuses(&machine, &members, within)?;
    output::print_status(&members, options.config.as_deref(), &statuses, options.format)
}

/// Queries the id and status of all members concurrently. Each gets a separate client, so that a
/// member that is down does not delay the others.
fn query_statuses(
    machine: &Machine,
    members: &Members,
    within: Duration,
) -> Result<Vec<StatusResult>, CliError> {
    let query_one = |at: usize| {
        let addr = members.all[at].client_addr.clone();
        spawn_with_client(machine, members, "status", move |mut client| async move {
            client.status_at(at, within).await.map_err(|why| match why.to_string() {
                text if text.contains(&addr.0) => text,
                text => format!("{addr}: {text}"),
            })
        })
    };
    let receivers: Vec<mpsc::Receiver<StatusResult>> =
        (0..members.all.len()).map(query_one).collect();
    let statuses: Result<Vec<_>, _> = receivers.iter().map(mpsc::Receiver::recv).collect();
    statuses.map_err(|_| client_panic_failure(machine))
}

/// Fetches the members' client addresses from the first node that responded. Returns an empty list
/// on failure: older nodes do not support this request, and the addresses on the command line may
/// be enough.
fn discover_addresses(
    machine: &Machine,
    members: &Members,
    statuses: &[StatusResult],
    within: Duration,
) -> Vec<(u64, Addr)> {
    let Some(at) = statuses.iter().position(Result::is_ok) else { return Vec::new() };
    let rx = spawn_with_client(machine, members, "addresses", move |mut client| async move {
        client.fetch_addresses_from(at, within).await
    });
    let mut all = rx.recv().ok().and_then(Result::ok).unwrap_or_default();
    all.retain(|(_, addr)| !file::is_wildcard(addr));
    all
}

/// Builds the member list, sorted by id. A node that responded keeps its command-line address, and
/// other members get their discovered address. Addresses that did not respond get the unused ids in
/// order; a wrong guess only costs one attempt.
fn merge_discovered_members(
    members: &Members,
    statuses: &[StatusResult],
    discovered: &[(u64, Addr)],
) -> Members {
    let mut all: Vec<Member> = Vec::new();
    let mut add = |id: u64, addr: &Addr| {
        if all.iter().all(|other| other.id != id) {
            all.push(Member::new(id, addr.clone(), addr.clone()));
        }
    };
    let given = || members.all.iter().map(|member| &member.client_addr).zip(statuses);
    given().for_each(|(addr, statuses)| statuses.iter().for_each(|(me, _)| add(*me, addr)));
    discovered.iter().for_each(|(id, addr)| add(*id, addr));
    let known: Vec<u64> = all.iter().map(|member| member.id).collect();
    let unreachable = given().filter(|(_, statuses)| statuses.is_err()).map(|(addr, _)| addr);
    for (id, addr) in (1..).filter(|id| !known.contains(id)).zip(unreachable) {
        all.push(Member::new(id, addr.clone(), addr.clone()));
    }
    all.sort_by_key(|member| member.id);
    Members { me: 0, all }
}

/// Runs `perform` in a task, on a new client with a random id. Returns the receiver of its result.
fn spawn_with_client<T: Future<Output: Send + 'static> + Send + 'static>(
    machine: &Machine,
    members: &Members,
    task_name: &'static str,
    perform: impl FnOnce(Client) -> T,
) -> mpsc::Receiver<T::Output> {
    let host = machine.host();
    let operation =
        perform(Client::new(host.clone(), members.clone(), host.rng("client", 0).bits()));
    let (tx, rx) = mpsc::channel();
    host.thread("main").spawn(task_name, async move {
        let _ = tx.send(operation.await);
    });
    rx
}

fn read_value_argument(value: ValueArgs) -> Result<Bytes, CliError> {
    let (name, source): (String, Box<dyn Read>) = match (value.value_file, value.value) {
        (Some(path), _) => {
            let name = path.display().to_string();
            let file = std::fs::File::open(&path);
            let file = file.map_err(|why| CliError::io(format!("{name}: {why}")))?;
            (name, Box::new(file))
        }
        (None, Some(text)) if text != "-" => return Ok(text.into()),
        (None, _) => ("stdin".to_string(), Box::new(io::stdin())),
    };
    let mut bytes = Vec::new();
    let read = source.take(VALUE_BYTES_MAX + 1).read_to_end(&mut bytes);
    read.map_err(|why| CliError::io(format!("{name}: {why}")))?;
    if bytes.len() as u64 > VALUE_BYTES_MAX {
        return Err(CliError::usage(format!(
            "{name} is larger than the limit of {VALUE_BYTES_MAX} bytes"
        )));
    }
    Ok(bytes.into())
}

fn client_start_failure(why: io::Error) -> CliError {
    CliError::io(format!("cannot start the client: {why}"))
}

fn client_panic_failure(machine: &Machine) -> CliError {
    CliError {
        exit_code: 3,
        message: format!("the client panicked: {}", machine.panics().join("; ")),
    }
}

#[cfg(test)]
mod tests {
    use store::client::Status;

    use super::*;

    #[test]
    fn command_line_addresses_may_be_in_any_order() {
        let at = |text: &str| Addr::from(text);
        let given = ["c:1", "x:1", "a:1", "a:1"];
        let members = (1..).zip(given).map(|(id, addr)| Member::new(id, at(addr), at(addr)));
        let members = Members { me: 0, all: members.collect() };
        let status = Status { leader: 3, index: 0, hash: 0, keys: 0 };
        let statuses = [Ok((3, status)), Err("away".into()), Ok((1, status)), Ok((1, status))];
        let pairs = |discovered: &[(u64, Addr)]| -> Vec<(u64, String)> {
            let all = merge_discovered_members(&members, &statuses, discovered).all;
            all.into_iter().map(|m| (m.id, m.client_addr.0.to_string())).collect()
        };
        let expected = |all: &[(u64, &str)]| -> Vec<(u64, String)> {
            all.iter().map(|(id, addr)| (*id, addr.to_string())).collect()
        };
        assert_eq!(pairs(&[]), expected(&[(1, "a:1"), (2, "x:1"), (3, "c:1")]));
        // A command-line address that responded wins over a discovered one.
        let known = [(1, at("inside:1")), (2, at("b:1"))];
        let all = [(1, "a:1"), (2, "b:1"), (3, "c:1"), (4, "x:1")];
        assert_eq!(pairs(&known), expected(&all));
    }
}
