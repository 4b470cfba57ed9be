//! Fits a storm to its service and to the user's settings, by building its scenario several times and
//! probing with each.

use std::path::Path;

use runner::costs::COSTS_KEY;
use runner::error::Error;
use runner::external_programs::support;
use runner::files::relative_to_cwd;
use runner::session::Session;
use seed::check::FinalFault;
use seed::scenario::Scenario;
use sweep::baseline::BaselineFile;

use super::pace::{LoadLength, Pace};
use super::probe::{self, Prober, WantedAbilities};
use super::{ClientProtocol, ProbeReport, StormConfig, timing};

/// The most requests that a built-in client has in flight.
const IN_FLIGHT_WITH_ONE_SERVER: u64 = 3;
const IN_FLIGHT_WITH_REPLICAS: u64 = 8;

/// The effective settings that decide how hard a storm may test.
#[derive(Clone, Copy, Debug)]
pub(super) struct SettledKeys {
    pub final_fault: FinalFault,
    pub is_linearizable: bool,
    /// Whether `leader_when` captures a term.
    pub reports_terms: bool,
}

impl SettledKeys {
    fn of(scenario: &Scenario) -> SettledKeys {
        let checks = scenario.check_settings.clone();
        let leader_when = scenario.config.get("leader_when");
        SettledKeys {
            final_fault: checks.final_fault,
            is_linearizable: scenario.checks.iter().any(|check| check.word == "linearizable")
                || checks.consistency.as_deref() == Some("linearizable"),
            reports_terms: leader_when.is_some_and(|pattern| pattern.contains("<term>")),
        }
    }
}

/// The settings that turn charged computation off, if it is on. Every shard must get the same
/// scenario, and a probe that has failed must fail again.
fn without_charges(
    session: &Session,
    scenario: &str,
    user_settings: &[(String, String)],
) -> Result<Vec<(String, String)>, Error> {
    let is_charged = session.load_scenario(scenario, user_settings)?.charges_computation();
    let settings = [("computation", "ignored"), (COSTS_KEY, "")].into_iter().filter(|_| is_charged);
    Ok(settings.map(|(key, value)| (key.into(), value.into())).collect())
}

impl StormConfig {
    /// Like [`Self::write_scenario`], but fits the times to the service, and lets the built-in clients
    /// send what it handles. Probes find that out, under `settings`.
    pub fn write_probed_scenario(
        &self,
        session: &Session,
        path: Option<&Path>,
        settings: &[(String, String)],
        baseline: Option<&BaselineFile>,
    ) -> Result<(String, ProbeReport), Error> {
        support().check_machine()?;
        self.check_command(session)?;
        let mut fitted = self.clone();
        fitted.settled = Some(self.settle_keys(session, path, settings)?);
        fitted.may_lengthen_load &= !probe::is_set(settings, "duration");
        if !self.runs_test_template() {
            let (built, name) = fitted.build_in(session, path)?;
            let uncharged = without_charges(&built, &name, settings)?;
            let timing = timing::measure(
                &built,
                &name,
                &[settings, &uncharged].concat(),
                fitted.is_cluster(),
            )?;
            fitted.probe_report.timing = timing;
            if self.client_command.is_none() {
                let (built, name) = fitted.build_in(session, path)?;
                let wanted = fitted.wanted_abilities()?;
                let prober = Prober {
                    session: &built,
                    scenario: &name,
                    user_settings: settings,
                    overrides: &uncharged,
                    wanted,
                };
                fitted.probe_report = ProbeReport { timing, ..prober.probe_server()? };
                let new_version = fitted.without_previous_version();
                if !new_version.is_empty() {
                    let overrides = &[new_version, uncharged.clone()].concat();
                    let wanted = WantedAbilities {
                        create_command: false,
                        loops: false,
                        bugs: true,
                        ..wanted
                    };
                    Prober { overrides, wanted, ..prober }
                        .probe_new_version(&mut fitted.probe_report)?;
                }
            }
        }
        if let Some(baseline) = baseline {
            fitted.adopt_pace_of(baseline, session, path, settings)?;
        }
        Ok((fitted.write_file(session, path)?, fitted.probe_report))
    }

    /// The settings with which all hosts start with their new version.
    fn without_previous_version(&self) -> Vec<(String, String)> {
        let groups = self.application.iter().flat_map(|it| it.upgraded_groups(false));
        let images = groups.map(|group| format!("cluster.group.{group}.previous_image"));
        let command = self.previous_command.iter().map(|_| "cluster.config.previous_run".into());
        images.chain(command).map(|key| (key, String::new())).collect()
    }

    fn settle_keys(
        &self,
        session: &Session,
        path: Option<&Path>,
        settings: &[(String, String)],
    ) -> Result<SettledKeys, Error> {
        // A setting may name a fault that only the fitted scenario has. A later load reports any mistake.
        let (built, name) = self.build_in(session, path)?;
        let mut general = settings.to_vec();
        general.retain(|(key, _)| !key.starts_with("fault."));
        let scenario = built.load_scenario(&name, &general);
        Ok(SettledKeys::of(&*scenario.or_else(|_| built.load_scenario(&name, &[]))?))
    }

    fn wanted_abilities(&self) -> Result<WantedAbilities, Error> {
        let (protocol, _) = self.infer_protocol_and_port()?;
        let is_linearizable = self.settled.is_some_and(|it| it.is_linearizable);
        Ok(WantedAbilities {
            in_flight: if self.has_replicas() {
                IN_FLIGHT_WITH_REPLICAS
            } else {
                IN_FLIGHT_WITH_ONE_SERVER
            },
            create_command: is_linearizable && protocol == ClientProtocol::Redis,
            loops: self.has_replicas(),
            bugs: self.upgraded_hosts().is_none(),
        })
    }

    /// The failover time is measured, and another build may round it the other way. A comparison needs
    /// the baseline's load and faults, so this takes a neighbouring time if that gives them.
    fn adopt_pace_of(
        &mut self,
        baseline: &BaselineFile,
        session: &Session,
        path: Option<&Path>,
        settings: &[(String, String)],
    ) -> Result<(), Error> {
        let Some(measured) = self.probe_report.timing.failover else { return Ok(()) };
        for failover in [measured, measured / 2, measured * 2, measured / 4, measured * 4] {
            self.probe_report.timing.failover = Some(failover);
            let (built, name) = self.build_in(session, path)?;
            if baseline.has_test_of(&*built.load_scenario(&name, settings)?) {
                return Ok(());
            }
        }
        self.probe_report.timing.failover = Some(measured);
        Ok(())
    }

    /// A session in which the returned name loads the scenario, although no file has it yet.
    fn build_in(&self, session: &Session, path: Option<&Path>) -> Result<(Session, String), Error> {
        let (file, scenario) = self.build(session, path)?;
        let name = relative_to_cwd(&file);
        Ok((session.with_built_scenario(&name, scenario), name))
    }

    /// Whether the hosts may be replicas of each other. Those of an application are different services.
    pub(super) fn has_replicas(&self) -> bool {
        self.settled.is_some() && self.host_count > 1 && self.application.is_none()
    }

    /// Whether the hosts get the faults of a replicated system.
    pub(super) fn is_cluster(&self) -> bool {
        self.has_replicas() && !self.final_fault_only
    }

    pub(super) fn pace(&self) -> Pace {
        let length = match self.client_command {
            _ if !self.may_lengthen_load => LoadLength::Fixed,
            // A test's own faults and an upgrade must not come after the end of the load.
            None if self.fault_tables.is_empty() && self.previous_command.is_none() => {
                LoadLength::FollowsRequests
            }
            _ => LoadLength::FollowsFailover,
        };
        Pace::new(self.load_duration, length, self.probe_report.timing.failover)
    }
}
