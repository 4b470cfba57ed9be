//! A real member: the scenario's node on the real backend of the host interface, in a process of its own,
//! which nobody types. It says on stdout each role that it takes, and ends with whoever started it.
//!
//! Left out: all that an operator wants of a server, which `wavetank-node` has.

use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use host::real::Machine;
use host::{Event, Member, Members};
use kernel::draw::Draws;
use kernel::outcome::exit;
use serde::{Deserialize, Serialize};

use super::script::FILE;
use kernel::error::Error;
use kernel::session::Session;

/// The first argument of a member's process.
pub const COMMAND: &str = "real-member";

/// What a member is started with.
#[derive(Serialize, Deserialize)]
pub struct MemberSpec {
    /// The member's id.
    pub me: u64,
    /// What is added to each fsync.
    pub syncs: Duration,
    /// For each member, its addresses for peers and for clients.
    pub addresses: Vec<String>,
}

/// Members by their addresses, two for each.
pub fn members(me: u64, addresses: &[String]) -> Members {
    let member = |(id, both): (u64, &[String])| Member::new(id, both[0].as_str(), both[1].as_str());
    Members { me, all: (1..).zip(addresses.chunks_exact(2)).map(member).collect() }
}

/// Ends this process when its stdin is closed, as it is when whoever holds it ends in any way.
pub fn end_with_parent() {
    std::thread::spawn(|| {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        std::process::exit(exit::INTERRUPTED);
    });
}

/// A line: the role, and what the event says.
fn tell(event: &dyn Event) {
    if let Some(role) = event.role() {
        let _ = writeln!(io::stdout(), "{} {}", role.word, event.text());
    }
}

/// Runs the node of the scenario in `dir` until the process is killed.
pub fn serve(session: &Session, dir: &Path, spec: &MemberSpec) -> Result<(), Error> {
    end_with_parent();
    let scenario = session.scenario(&dir.join(FILE).to_string_lossy(), &[])?;
    let boot = scenario.boot(session.registry, &Draws::new(0)).map_err(Error::data)?;
    let name = format!("n{}", spec.me);
    let folder = dir.join(&name);
    let failed = |why| Error::io(&folder, &why);
    let machine = Machine::builder(&name, folder.clone())
        .hears(tell)
        .slower_syncs(spec.syncs)
        .start()
        .map_err(failed)?;
    let node = boot(machine.host(), members(spec.me, &spec.addresses));
    let (ends, ended) = std::sync::mpsc::channel();
    machine.host().thread("main").spawn("node", async move { drop(ends.send(node.await)) });
    let why = ended.recv().ok().and_then(Result::err);
    Err(failed(why.unwrap_or_else(|| io::Error::other(machine.panics().join("; ")))))
}
