//! The node's entry point. It writes the initial log at the first boot, then runs Raft until it
//! stops. An absent host only waits to be stopped. It does not listen, so its peers find its port
//! closed, as if its process had died.

use std::io;

use host::{Host, Members};
use raft_driver::{StateMachine, Stateless};

use crate::config::Config;
use crate::event::ElectorEvent;

/// The only Raft group.
const RAFT_GROUP_ID: u32 = 1;

/// Runs a node until it is stopped or its disk fails. Called at each boot.
pub async fn run(host: Host, config: Config, members: Members) -> io::Result<()> {
    let invalid = |why: String| io::Error::new(io::ErrorKind::InvalidInput, why);
    let hosts = members.all.len() as u64;
    config.validate().and_then(|()| config.own.validate_host_count(hosts)).map_err(invalid)?;
    let Some(entries) = config.own.initial_log_len(members.me, hosts) else {
        host.emit(ElectorEvent::Absent);
        host.stopping().await;
        return Ok(());
    };
    if raft_driver::prior::write_prefilled_log(
        &host,
        &config.raft,
        &members,
        RAFT_GROUP_ID,
        entries,
    )
    .await?
    {
        host.emit(ElectorEvent::LogGiven { entries });
    }
    let machine = |_| -> Box<dyn StateMachine> { Box::new(Stateless) };
    let raft = raft_driver::start(&host, &config.raft, &members, &[RAFT_GROUP_ID], machine).await?;
    raft.ended().await
}
