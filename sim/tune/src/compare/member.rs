//! A real cluster member: an internal child process that runs the scenario's node on the real
//! backend of the host interface. It prints each role change to stdout, and exits when its parent
//! does.
//!
//! It has no operational features; see `wavetank-node` for a real server.

use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use hardware::draw::RandomStreams;
use host::real::Machine;
use host::{Event, Member, Members};
use runner::error::Error;
use runner::session::Session;
use seed::outcome::exit;
use serde::{Deserialize, Serialize};

use super::script::SCENARIO_FILE;

/// The first argument of a member's process.
pub(crate) const MEMBER_SUBCOMMAND: &str = "real-member";

/// The arguments of a member's process.
#[derive(Serialize, Deserialize)]
pub struct MemberProcessArgs {
    /// The member's id.
    pub me: u64,
    /// The delay added to each fsync.
    pub syncs: Duration,
    /// The peer address and then the client address of each member.
    pub addresses: Vec<String>,
}

/// Builds the member list from two addresses per member: one for peers, then one for clients.
pub(crate) fn members_from_addresses(me: u64, addresses: &[String]) -> Members {
    let member =
        |(id, pair): (u64, &[String; 2])| Member::new(id, pair[0].as_str(), pair[1].as_str());
    Members { me, all: (1..).zip(addresses.as_chunks().0).map(member).collect() }
}

/// Exits this process when its stdin is closed, which happens however the parent terminates.
pub(crate) fn exit_with_parent() {
    std::thread::spawn(|| {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        std::process::exit(exit::INTERRUPTED);
    });
}

/// If `event` changes the node's role, prints the role and the event's text on one line.
fn print_role_change(event: &dyn Event) {
    if let Some(role) = event.role() {
        let _ = writeln!(io::stdout(), "{} {}", role.word, event.text());
    }
}

/// Runs the node of the scenario in `dir` until the process is killed.
pub(crate) fn member_main(
    session: &Session,
    dir: &Path,
    spec: &MemberProcessArgs,
) -> Result<(), Error> {
    exit_with_parent();
    let scenario = session.load_scenario(&dir.join(SCENARIO_FILE).to_string_lossy(), &[])?;
    let boot = scenario
        .node_boot_fn(session.registry, &RandomStreams::new(0))
        .map_err(Error::invalid_data)?;
    let name = format!("n{}", spec.me);
    let data_dir = dir.join(&name);
    let failed = |why| Error::io(&data_dir, &why);
    let machine = Machine::builder(&name, data_dir.clone())
        .on_event(print_role_change)
        .fsync_delay(spec.syncs)
        .start()
        .map_err(failed)?;
    let node = boot(machine.host(), members_from_addresses(spec.me, &spec.addresses));
    let (result_tx, result_rx) = std::sync::mpsc::channel();
    machine.host().thread("main").spawn("node", async move { drop(result_tx.send(node.await)) });
    let why = result_rx.recv().ok().and_then(Result::err);
    Err(failed(why.unwrap_or_else(|| io::Error::other(machine.panics().join("; ")))))
}
