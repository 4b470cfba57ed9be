//! What is between real members. With namespaces each has a network stack of its own, and a virtual cable to
//! a bridge in the namespace of the run, where the clients are. None of them has a name or a way out: the
//! kernel removes them with their last process. That takes `unshare`, `nsenter` and `ip`, and root or
//! namespaces of users.
//!
//! Left out: delay by the kernel (netem), which not every kernel has; see `relay`.

use std::ffi::OsStr;
use std::io::{self, Read, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use crate::probe::link::free_addresses;
use kernel::error::Error;
use kernel::session::Session;
use serde::{Deserialize, Serialize};

/// Addresses within the namespaces begin so.
const NET: &str = "10.77.0";

/// How members reach each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Links {
    /// A network namespace for each, on one bridge.
    Namespaces,
    /// Ports of 127.0.0.1.
    Loopback,
}

impl Links {
    /// Those that were asked for, or the best that can be had.
    pub(crate) fn choose(session: &Session, asked: Option<Links>) -> Result<Links, Error> {
        if asked == Some(Links::Loopback) {
            return Ok(Links::Loopback);
        }
        let script = "ip link add name hub type bridge && ip link add name one type veth peer name two && \
                      nsenter --target $$ --net true";
        match (done(Links::Namespaces.apart("sh").args(["-c", script])), asked) {
            (Ok(()), _) => Ok(Links::Namespaces),
            (Err(why), Some(_)) => Err(Error::io(Path::new("--links namespaces"), &why)),
            (Err(why), None) => {
                session.note(&format!(
                    "members talk over loopback, for there are no network namespaces: {why}\n"
                ));
                Ok(Links::Loopback)
            }
        }
    }

    /// As it is typed.
    pub(crate) fn word(self) -> &'static str {
        match self {
            Links::Namespaces => "namespaces",
            Links::Loopback => "loopback",
        }
    }

    /// A program that starts in a namespace of its own, if there are to be any.
    pub(crate) fn apart(self, program: impl AsRef<OsStr>) -> Command {
        if self == Links::Loopback {
            return Command::new(program);
        }
        let mut command = Command::new("unshare");
        command.args((!rustix::process::geteuid().is_root()).then_some("--map-root-user"));
        command.arg("--net").arg(program);
        command
    }
}

/// Runs a command; the error has what it said.
fn done(command: &mut Command) -> io::Result<()> {
    let why = match command.stdin(Stdio::null()).output() {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_string(),
        Err(why) => format!("{}: {why}", command.get_program().display()),
    };
    Err(io::Error::other(why))
}

/// The places of members.
pub struct Network {
    /// Where each listens for peers, and for clients.
    pub addresses: Vec<String>,
    /// The address at which all of them reach this process.
    pub hub: String,
    /// A process in each namespace, which keeps it while its member is dead, and ends with this one.
    keepers: Vec<Child>,
}

impl Network {
    /// For so many members; this process was started [`Links::apart`].
    pub fn new(links: Links, members: usize) -> io::Result<Network> {
        if links == Links::Loopback {
            return Ok(Network {
                addresses: free_addresses(2 * members)?,
                hub: "127.0.0.1".into(),
                keepers: Vec::new(),
            });
        }
        let mut network =
            Network { addresses: Vec::new(), hub: format!("{NET}.254"), keepers: Vec::new() };
        let ip = |mut command: Command, line: &str| done(command.args(line.split(' ')));
        for line in [
            "link set lo up",
            "link add name hub up type bridge",
            &format!("address add {NET}.254/24 dev hub"),
        ] {
            ip(Command::new("ip"), line)?;
        }
        for n in 1..=members {
            let mut keeper =
                links.apart("cat").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
            // Once it answers it is in its namespace.
            keeper.stdin.as_mut().expect("piped").write_all(b"\n")?;
            keeper.stdout.as_mut().expect("piped").read_exact(&mut [0])?;
            let cable = format!(
                "link add name port{n} up master hub type veth peer name eth0 netns {}",
                keeper.id()
            );
            network.keepers.push(keeper);
            ip(Command::new("ip"), &cable)?;
            for line in ["link set eth0 up", &format!("address add {NET}.{n}/24 dev eth0")] {
                ip(network.at(n - 1, "ip"), line)?;
            }
            network.addresses.extend([7000, 8000].map(|port| format!("{NET}.{n}:{port}")));
        }
        Ok(network)
    }

    /// A program that starts at the place of a member, counted from 0.
    pub fn at(&self, member: usize, program: impl AsRef<OsStr>) -> Command {
        let Some(keeper) = self.keepers.get(member) else { return Command::new(program) };
        let mut command = Command::new("nsenter");
        command.args(["--net", "--target", &keeper.id().to_string()]).arg(program);
        command
    }
}
