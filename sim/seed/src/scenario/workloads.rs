//! Reads the `[[workload]]` entries and validates their parameters against the workload's
//! definition and the cluster. A workload with `before` creates the initial state of the run, such
//! as a long log or a topic with a backlog. The behaviour of each workload is documented with its
//! definition.

use std::sync::Arc;

use config::doc::SettingsReader;
use host::settings::{Setting, suggest_spelling};

use crate::plan::is_node_name;
use crate::registry::{Params, Registry};
use crate::workload::{NodeHostSetting, SetupPhaseWorkload, Workload};

/// A workload, and the settings from which it was made.
pub(super) type ConfiguredWorkload = (Arc<dyn Workload>, Params);

/// Returns the workloads, and whether any of them records wall-clock time.
pub(super) fn read_workloads(
    r: &mut SettingsReader<'_>,
    registry: &Registry,
    hosts: u64,
) -> (Vec<ConfiguredWorkload>, bool) {
    let mut out = Vec::<ConfiguredWorkload>::new();
    let mut dated = false;
    let count = r.declare_and_count_tables("workload");
    if count == 0 {
        r.add_problem("workload", "a scenario needs at least one [[workload]]");
    }
    for i in 0..count {
        let section = format!("workload.{i}");
        let kind = r.read_scalar(&section, "kind").unwrap_or_default();
        r.record_effective(&format!("{section}.kind"));
        let Some(definition) = registry.workload(&kind) else {
            let names: Vec<&str> = registry.workloads.iter().map(|w| w.word).collect();
            let hint = match suggest_spelling(&kind, names.iter().copied()) {
                Some(near) => format!("did you mean `{near}`?"),
                None => format!("available workloads: {}", names.join(", ")),
            };
            r.add_problem(&format!("{section}.kind"), format!("unknown workload `{kind}`; {hint}"));
            r.accept_below(&section);
            continue;
        };
        dated |= definition.dated;
        let mut params = Params::new();
        let problems_before = r.problems.len();
        r.read_fields(&section, "", &definition.fields, &mut |name, text| {
            params.insert(name.to_string(), text.to_string());
            let is_host =
                definition.fields.iter().any(|f| f.name == name && f.kind == NodeHostSetting::KIND);
            if is_host && !is_node_name(text, hosts) {
                return Err(util::invalid!("unknown host `{text}`; the hosts are n1 to n{hosts}"));
            }
            definition.validate_param(name, text)
        });
        let is_preload = read_before_setting(r, &section);
        if r.problems.len() > problems_before {
            continue;
        }
        match definition.make(&params) {
            Ok(workload) if is_preload => {
                out.push((Arc::new(SetupPhaseWorkload(workload)), params))
            }
            Ok(workload) => out.push((workload, params)),
            Err((_, why)) => r.add_problem(&section, why),
        }
    }
    if count > 0 && out.len() == count && out.iter().all(|(workload, _)| workload.comes_before()) {
        r.add_problem(
            "workload",
            "every workload sets `before`; a scenario needs at least one that runs in the load \
             phase",
        );
    }
    (out, dated)
}

/// Returns the workload that runs `check.final_command`, if that is set. The command belongs to the
/// same project as the servers, whose settings are `node_config`.
pub(super) fn read_final_command(
    r: &mut SettingsReader<'_>,
    registry: &Registry,
    command: &str,
    node_config: &Params,
) -> Option<ConfiguredWorkload> {
    if command.is_empty() {
        return None;
    }
    let mut params = Params::from([("run".to_string(), command.to_string())]);
    let inherited = ["project", "copy_project", "path"].map(|key| node_config.get_key_value(key));
    params.extend(inherited.into_iter().flatten().map(|(key, value)| (key.clone(), value.clone())));
    let workload = match registry.workload("final_command") {
        Some(definition) => definition.make(&params).map_err(|(_, why)| why),
        None => Err("this program has no workload `final_command`".into()),
    };
    Some((workload.map_err(|why| r.add_problem("check.final_command", why)).ok()?, params))
}

fn read_before_setting(r: &mut SettingsReader<'_>, section: &str) -> bool {
    let Some(text) = r.read_scalar(section, "before") else { return false };
    let key = format!("{section}.before");
    r.record_effective(&key);
    <bool as Setting>::parse(&text, "").map_err(|why| r.add_problem(&key, why)).unwrap_or(false)
}
