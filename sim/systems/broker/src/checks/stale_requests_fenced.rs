//! A message from a superseded broker changes neither the metadata nor a log:
//!
//! - A command with an old broker epoch, leader epoch, partition epoch or topic id has no effect.
//! - A controller that knows of a boot does not register an earlier one.
//! - A leader counts a fetch only if it has the current leader epoch, and the follower's newest
//!   broker epoch that the leader has applied.
//! - A follower acts only on responses of its current epoch, and takes no batch of a later one.
//! - A broker does not keep leading a topic that it has deleted.
//!
//! The high watermark that a deposed leader reports is exempt, because it is a lower bound and stays
//! true. `log_state_matches` and `groups_match_log` cover superseded clients. The fault
//! `requests_late` produces such messages.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker::PartitionId;
use broker::audit::{MetadataAudit, MetadataView, ReplicaAudit};
use broker::event::BrokerEvent;
use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::rule::BrokenRule;
use record::event::KernelEvent;
use seed::check::{Check, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::metadata_log::{MetadataLog, describe_difference};

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "a request or response from an earlier boot or epoch changes neither the metadata nor a log",
    make_without_argument::<StaleRequestsFenced>,
);

/// A replica's role, with its leader epoch.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Leader(i32),
    Follower(i32),
}

#[derive(Default)]
struct StaleRequestsFenced {
    log: MetadataLog,
    /// The image that each host has applied.
    images: BTreeMap<usize, Arc<MetadataView>>,
    boots_by_incarnation: BTreeMap<u128, u32>,
    roles: BTreeMap<(usize, PartitionId), Role>,
    compared_count: u64,
    broken_rule: &'static str,
}

impl StaleRequestsFenced {
    fn check_event(&mut self, observed: &ObservedEvent<'_>) -> Result<(), BrokenRule> {
        let host = observed.host;
        if let Some(event) = observed.get() {
            self.check_role_event(host, event)
        } else if let Some(event) = observed.get() {
            self.check_replication(host, event)
        } else if let Some(event) = observed.get() {
            self.check_metadata(host, observed.boot, event)
        } else {
            if let Some(KernelEvent::Booted { .. }) = observed.get() {
                self.images.remove(&host);
                self.roles.retain(|(other, _), _| *other != host);
            }
            Ok(())
        }
    }

    fn check_metadata(
        &mut self,
        host: usize,
        boot: u32,
        event: &MetadataAudit,
    ) -> Result<(), BrokenRule> {
        match event {
            MetadataAudit::Registering { incarnation } => {
                self.boots_by_incarnation.insert(*incarnation, boot);
            }
            MetadataAudit::RegistrationProposed { broker, incarnation } => {
                self.compared_count += 1;
                let boot_of = |incarnation| self.boots_by_incarnation.get(incarnation).copied();
                let registered = self.images.get(&host).and_then(|image| image.brokers.get(broker));
                let registered = registered.and_then(|it| boot_of(&it.incarnation)).unwrap_or(0);
                let proposed = boot_of(incarnation).unwrap_or(registered);
                require!(
                    proposed >= registered,
                    "earlier_boot_registered",
                    "registers boot {proposed} of n{broker}, although boot {registered} is registered"
                );
            }
            MetadataAudit::Applied { image, .. } | MetadataAudit::Restored { image, .. } => {
                self.images.insert(host, image.clone());
            }
            MetadataAudit::GroupEntryApplied { .. } => {}
        }
        if let Some(step) = self.log.observe(event)
            && let Some(epoch) = step.stale_epoch()
        {
            self.compared_count += 1;
            require!(
                step.after == step.before,
                "stale_command_applied",
                "applied {} despite its old {epoch}: {}",
                step.describe_change(),
                describe_difference(&step.after, &step.before)
            );
            require!(
                !step.is_accepted || step.is_repeated_isr_change(),
                "stale_command_accepted",
                "accepted {} despite its old {epoch}",
                step.describe_change()
            );
        }
        Ok(())
    }

    fn role(&self, host: usize, place: &PartitionId) -> Option<Role> {
        self.roles.get(&(host, place.clone())).copied()
    }

    fn check_replication(&mut self, host: usize, event: &ReplicaAudit) -> Result<(), BrokenRule> {
        match event {
            ReplicaAudit::FetchCounted { place, follower, broker_epoch, leader_epoch } => {
                self.compared_count += 1;
                require!(
                    self.role(host, place) == Some(Role::Leader(*leader_epoch)),
                    "fetch_of_other_epoch",
                    "counted a fetch of n{follower} for {place} in epoch {leader_epoch}, in which it does not lead"
                );
                let registered =
                    self.images.get(&host).and_then(|image| image.brokers.get(follower));
                let current = registered.map_or(-1, |it| it.epoch);
                require!(
                    *broker_epoch == current,
                    "fetch_of_other_boot",
                    "counted a fetch of n{follower} for {place} with broker epoch {broker_epoch}, \
                     although {current} is registered"
                );
            }
            ReplicaAudit::ResponseApplied { place, leader_epoch } => {
                self.compared_count += 1;
                require!(
                    self.role(host, place) == Some(Role::Follower(*leader_epoch)),
                    "response_of_other_epoch",
                    "applied a response to {place} from epoch {leader_epoch}, in which it no longer follows"
                );
            }
            _ => {}
        }
        Ok(())
    }

    fn check_role_event(&mut self, host: usize, event: &BrokerEvent) -> Result<(), BrokenRule> {
        match event {
            BrokerEvent::LeaderBegins { place, epoch, .. } => {
                self.roles.insert((host, place.clone()), Role::Leader(*epoch));
            }
            BrokerEvent::FollowerBegins { place, epoch, .. } => {
                self.roles.insert((host, place.clone()), Role::Follower(*epoch));
            }
            BrokerEvent::LeaderEnds { place, .. } => {
                self.roles.remove(&(host, place.clone()));
            }
            BrokerEvent::Deleted { place, .. } => {
                let role = self.roles.remove(&(host, place.clone()));
                require!(
                    !matches!(role, Some(Role::Leader(_))),
                    "leads_deleted_topic",
                    "deleted {place}, but still leads it"
                );
            }
            BrokerEvent::Appended { place, epoch, first, leads: false, .. } => {
                let follows =
                    matches!(self.role(host, place), Some(Role::Follower(own)) if own >= *epoch);
                require!(
                    follows,
                    "batch_of_other_leader",
                    "replicated offset {first} of {place} without following in epoch {epoch} or later"
                );
            }
            _ => {}
        }
        Ok(())
    }
}

impl Check for StaleRequestsFenced {
    hears!(KernelEvent, BrokerEvent, MetadataAudit, ReplicaAudit);
    ignores_broker!(Synced, Watermark, Acked, Served);
    compares!(|check| check.compared_count);
    checks_rules!(|check, observed, _| check.check_event(observed));
}
