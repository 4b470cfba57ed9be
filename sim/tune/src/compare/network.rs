//! The network between real members. With namespaces, each member has its own network stack,
//! connected by a veth pair to a bridge in the run's namespace, where the clients are. The
//! namespaces are anonymous and have no outside route, and the kernel removes each when its last
//! process exits. This needs `unshare`, `nsenter` and `ip`, and either root or user namespaces.
//!
//! Delays are added by `relay`, because not every kernel has netem.

use std::ffi::OsStr;
use std::io::{self, Read, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use runner::error::Error;
use runner::session::Session;
use serde::{Deserialize, Serialize};

use crate::probe::link::free_loopback_addresses;

/// The /24 prefix of the addresses inside the namespaces.
const SUBNET_PREFIX: &str = "10.77.0";

/// How members reach each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NetworkMode {
    /// One network namespace per member, all on one bridge.
    Namespaces,
    /// Ports on 127.0.0.1.
    Loopback,
}

impl NetworkMode {
    /// Returns the requested mode, or an error if it is unavailable. By default, uses namespaces if
    /// they work, and otherwise loopback.
    pub(crate) fn choose(
        session: &Session,
        requested: Option<NetworkMode>,
    ) -> Result<NetworkMode, Error> {
        if requested == Some(NetworkMode::Loopback) {
            return Ok(NetworkMode::Loopback);
        }
        let script = "ip link add name hub type bridge && ip link add name one type veth peer name two && \
                      nsenter --target $$ --net true";
        match (
            run_checked(NetworkMode::Namespaces.isolated_command("sh").args(["-c", script])),
            requested,
        ) {
            (Ok(()), _) => Ok(NetworkMode::Namespaces),
            (Err(why), Some(_)) => Err(Error::io(Path::new("--links namespaces"), &why)),
            (Err(why), None) => {
                session.emit_diagnostic(&format!(
                    "network namespaces are unavailable, so members use loopback: {why}\n"
                ));
                Ok(NetworkMode::Loopback)
            }
        }
    }

    /// The mode's name, as `--links` accepts it.
    pub(crate) fn name(self) -> &'static str {
        match self {
            NetworkMode::Namespaces => "namespaces",
            NetworkMode::Loopback => "loopback",
        }
    }

    /// Returns a command that runs `program` in a new network namespace, or directly in loopback
    /// mode.
    pub(crate) fn isolated_command(self, program: impl AsRef<OsStr>) -> Command {
        if self == NetworkMode::Loopback {
            return Command::new(program);
        }
        let mut command = Command::new("unshare");
        command.args((!rustix::process::geteuid().is_root()).then_some("--map-root-user"));
        command.arg("--net").arg(program);
        command
    }
}

/// Runs a command. If it fails, the error contains its stderr.
fn run_checked(command: &mut Command) -> io::Result<()> {
    let why = match command.stdin(Stdio::null()).output() {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_string(),
        Err(why) => format!("{}: {why}", command.get_program().display()),
    };
    Err(io::Error::other(why))
}

/// The members' addresses and network namespaces.
pub struct ClusterNetwork {
    /// The peer address and then the client address of each member.
    pub addresses: Vec<String>,
    /// The IP address at which all members can reach this process.
    pub bridge_ip: String,
    /// One process per namespace, which keeps the namespace alive while its member is down. They
    /// exit with this process.
    namespace_holders: Vec<Child>,
}

impl ClusterNetwork {
    /// Sets up the network for `members` members. This process must have been started by
    /// [`NetworkMode::isolated_command`].
    pub fn new(links: NetworkMode, members: usize) -> io::Result<ClusterNetwork> {
        if links == NetworkMode::Loopback {
            return Ok(ClusterNetwork {
                addresses: free_loopback_addresses(2 * members)?,
                bridge_ip: "127.0.0.1".into(),
                namespace_holders: Vec::new(),
            });
        }
        let mut network = ClusterNetwork {
            addresses: Vec::new(),
            bridge_ip: format!("{SUBNET_PREFIX}.254"),
            namespace_holders: Vec::new(),
        };
        let ip = |mut command: Command, line: &str| run_checked(command.args(line.split(' ')));
        for line in [
            "link set lo up",
            "link add name hub up type bridge",
            &format!("address add {SUBNET_PREFIX}.254/24 dev hub"),
        ] {
            ip(Command::new("ip"), line)?;
        }
        for n in 1..=members {
            let mut holder = links
                .isolated_command("cat")
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .spawn()?;
            // Once `cat` echoes a byte, it is running in the new namespace.
            holder.stdin.as_mut().expect("piped").write_all(b"\n")?;
            holder.stdout.as_mut().expect("piped").read_exact(&mut [0])?;
            let add_veth = format!(
                "link add name port{n} up master hub type veth peer name eth0 netns {}",
                holder.id()
            );
            network.namespace_holders.push(holder);
            ip(Command::new("ip"), &add_veth)?;
            for line in
                ["link set eth0 up", &format!("address add {SUBNET_PREFIX}.{n}/24 dev eth0")]
            {
                ip(network.command_in_namespace(n - 1, "ip"), line)?;
            }
            network
                .addresses
                .extend([7000, 8000].map(|port| format!("{SUBNET_PREFIX}.{n}:{port}")));
        }
        Ok(network)
    }

    /// Returns a command that runs `program` in the namespace of `member`, which is a zero-based
    /// index.
    pub(crate) fn command_in_namespace(
        &self,
        member: usize,
        program: impl AsRef<OsStr>,
    ) -> Command {
        let Some(holder) = self.namespace_holders.get(member) else { return Command::new(program) };
        let mut command = Command::new("nsenter");
        command.args(["--net", "--target", &holder.id().to_string()]).arg(program);
        command
    }
}
