//! Scripted conversations that test the brokers against Kafka's protocol. Each script uses new
//! groups and topics, so without faults every response is known in advance. It samples API
//! versions, sizes and the order of its steps, and stops at the first mismatch.
//!
//! `group` and `topic` model what the brokers must hold, and `scripts` states the rules. Where
//! Kafka's result depends on a race, a script accepts each outcome. The few rules in which this
//! broker deliberately differs from Kafka are marked.
//!
//! This module serves the workload `kafka_probe`, and is not part of the supported API.

mod conversation;
mod group;
mod log;
mod member;
mod offsets;
mod requests;
mod scripts;
mod topic;

use std::sync::Arc;

use host::{Host, Members, Thread};

use super::Cluster;
pub use conversation::ProbeSettings;
use conversation::{Conversation, Mismatch, Outcome};
use scripts::SCRIPTS;
use scripts::durability::DurableState;

host::events! {
    /// The progress of a client that runs one script at a time.
    pub enum ProbeEvent: "protocol_probe" {
        /// A script starts.
        Starts = "script_starts" {
            /// The script's name.
            script: &'static str,
            /// The name of its group and its topic.
            subject: Arc<str>,
        } => Fine, "starts the script {script} on {subject}";
        /// Every response was the expected one.
        Passed = "script_passed" {
            /// The script's name.
            script: &'static str,
        } => Fine, "the script {script} passed";
        /// A response was missing, mistimed or wrong. This is normal during faults.
        Failed = "script_failed" {
            /// The script's name.
            script: &'static str,
            /// The rule, and how the response differed from it.
            problem: Arc<str>,
        } => Detail, "the script {script} failed: {problem}";
    }
}

/// A client that runs scripts.
pub struct ProtocolProbe {
    cluster: Cluster,
    brokers: Members,
    settings: ProbeSettings,
    /// Written as early as possible, so that it has to survive the faults.
    durable_state: Option<DurableState>,
}

impl ProtocolProbe {
    /// Creates a client. Its groups and topics are named after `host`.
    pub fn new(host: &Host, thread: &Thread, brokers: &Members, settings: ProbeSettings) -> Self {
        let cluster = Cluster::new(host, thread, brokers, 0);
        ProtocolProbe { cluster, brokers: brokers.clone(), settings, durable_state: None }
    }

    /// Runs a random script, and returns whether it passed. Each call needs a new `step`.
    pub async fn run_script(&mut self, step: u64) -> bool {
        let talk = Conversation::new(&self.cluster, &self.brokers, self.settings, step);
        self.durable_state.take_if(|state| talk.now() > state.valid_until);
        let Some(durable_state) = &mut self.durable_state else {
            self.durable_state = report(&talk, "durable_writes", DurableState::write(&talk)).await;
            return self.durable_state.is_some();
        };
        let enabled: Vec<_> = SCRIPTS.iter().filter(|it| (it.applies)(&self.settings)).collect();
        // The two extra indexes make the read of the durable state twice as likely as a script.
        let passed = match enabled.get(talk.below(enabled.len() + 2)) {
            Some(script) => report(&talk, script.name, (script.run)(&talk)).await,
            None => report(&talk, "durable_reads", durable_state.verify(&talk)).await,
        };
        passed.is_some()
    }
}

/// Runs a script between the events for its start and its result.
async fn report<T>(
    talk: &Conversation,
    script: &'static str,
    run: impl Future<Output = Outcome<T>>,
) -> Option<T> {
    talk.host().emit(ProbeEvent::Starts { script, subject: talk.subject().into() });
    let outcome = run.await;
    talk.host().emit(match &outcome {
        Ok(_) => ProbeEvent::Passed { script },
        Err(Mismatch(problem)) => ProbeEvent::Failed { script, problem: problem.as_str().into() },
    });
    outcome.ok()
}
