//! Plan files (artifacts): the fired faults and skipped client operations of a run, as TOML. When
//! one is replayed with its seed, the target and time of each fault and the data that survives are
//! fixed. A fault's other random choices are keyed by the scenario entry that it came from, so
//! removing other faults does not change them.
//!
//! A shrunk plan may also have `weather = "calm"` and `load = "1.5s"` in `[plan]`, the retained
//! operations in `[[keep]]`, and an event trigger instead of the time `at` in a `[[fired]]` entry:
//! `when = { event = "appended", on = "n1", nth = 3, after = "1ms" }`.
//!
//! Format 2 adds `[[final_survivors]]`, which record the final power loss, and `survivors = "sampled"`.
//! Format 3 adds [anchors](super::anchors).
//!
//! A saved plan records its result in `[expect]`, and hashes of its inputs in `[envelope]`.
//! `format` in `[plan]` is the format version, 1 if omitted. Plan files are treated as untrusted
//! input.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use config::doc::{Problem, RawValue, SettingsReader, TomlDoc};
use hardware::files::{Survivor, SurvivorsByHost};
use host::settings::{Setting, Text};
use host::unit::{Size, nanos, parse_duration};
use record::verdict::FailureClass;

use super::anchors::{Anchor, Anchors};
use super::expect::ExpectedOutcome;
use super::timing::{Timing, TimingRanges};
use super::values::{format_duration_ns, quote_toml_string};
use super::{EACH_OCCURRENCE, FiredFault, LatencyJitterMode, Plan, SkippedOps, is_host_name};
use crate::branch::Branch;
use crate::registry::{Params, Registry};

/// The latest format version.
const PLAN_FORMAT_VERSION: u64 = 3;

/// The tables that record the final power loss.
const FINAL_SURVIVORS_KEY: &str = "final_survivors";
/// The value of `survivors` that leaves the loss to the seed.
const SAMPLED_KEYWORD: &str = "sampled";

/// The value of `plan.weather` that turns off latency jitter.
const NO_JITTER_KEYWORD: &str = "calm";

impl Plan {
    /// Parses a plan file for a cluster of `nodes` hosts.
    pub fn parse(
        file: &str,
        text: &str,
        registry: &Registry,
        nodes: u64,
    ) -> Result<Plan, Vec<Problem>> {
        let doc = TomlDoc::parse(file, text, "")?;
        let mut reader = SettingsReader::new(&doc);
        if let Some((key, why)) = find_fatal_plan_error(&mut reader) {
            reader.add_problem(key, why);
            return Err(reader.problems);
        }
        let mut plan = read_plan_table(&mut reader);
        for i in 0..doc.count_tables("fired") {
            plan.exact.extend(read_fired_fault(
                &mut reader,
                registry,
                &format!("fired.{i}"),
                nodes,
            ));
        }
        if doc.count_tables("fired") == 0 {
            reader.declare_key("", "fired");
        }
        plan.final_loss = read_survivors(&mut reader, FINAL_SURVIVORS_KEY);
        reader.declare_key("", FINAL_SURVIVORS_KEY);
        plan.mask = SkippedOps::read_tables(&mut reader);
        plan.expect = read_expect_table(&mut reader);
        plan.anchors = Anchors::read(&mut reader, nodes);
        reader.finish();
        if reader.problems.is_empty() { Ok(plan) } else { Err(reader.problems) }
    }

    /// Serialises the plan in the format that `Plan::parse` reads. The faults in `drawn` are not
    /// included.
    pub fn to_toml(&self) -> String {
        let anchors = self.anchors.as_ref();
        let mut out = format!("[plan]\nformat = {PLAN_FORMAT_VERSION}\n");
        if let Some(scenario) = &self.scenario {
            let _ = writeln!(out, "scenario = {}", quote_toml_string(scenario));
        }
        if let Some(seed) = self.seed {
            let _ = writeln!(out, "seed = {seed}");
        }
        if let Some(branch) = self.branch {
            let _ = writeln!(out, "branch = \"{branch}\"");
        }
        let _ = writeln!(out, "tool = {}", quote_toml_string(env!("CARGO_PKG_VERSION")));
        if self.sky == LatencyJitterMode::Calm {
            let _ = writeln!(out, "weather = {}", quote_toml_string(NO_JITTER_KEYWORD));
        }
        if let Some(load) = self.load {
            let _ = writeln!(out, "load = \"{}\"", format_duration_ns(load));
        }
        if let Some(expect) = &self.expect {
            expect.write_toml(&mut out);
        }
        if let Some(anchors) = anchors {
            anchors.write_table(&mut out);
        }
        for (index, fault) in self.exact.iter().enumerate() {
            fault.write_toml(anchors.and_then(|it| it.by_fault.get(&index)), &mut out);
        }
        if !self.final_loss.is_empty() {
            out.push('\n');
            write_survivors(&mut out, FINAL_SURVIVORS_KEY, &self.final_loss);
        }
        out + &self.mask.to_skip_or_keep_toml()
    }
}

impl ExpectedOutcome {
    fn write_toml(&self, out: &mut String) {
        let list = |items: &[String]| {
            let quoted: Vec<String> = items.iter().map(|w| quote_toml_string(w)).collect();
            format!("[{}]", quoted.join(", "))
        };
        let _ = writeln!(out, "\n[expect]\ncheck = {}", quote_toml_string(&self.check));
        let _ = writeln!(out, "class = {}", quote_toml_string(&self.class));
        for (key, items) in [("plants", &self.plants), ("sets", &self.sets), ("mute", &self.mute)] {
            if !items.is_empty() {
                let _ = writeln!(out, "{key} = {}", list(items));
            }
        }
        if self.weave != 0 {
            let _ = writeln!(out, "weave = {}", self.weave);
        }
        let _ = writeln!(out, "digest = {}\n\n[envelope]", quote_toml_string(&self.digest));
        for (key, hash) in &self.envelope {
            let _ = writeln!(out, "{key} = {}", quote_toml_string(hash));
        }
    }
}

impl FiredFault {
    fn write_toml(&self, anchor: Option<&Anchor>, out: &mut String) {
        let _ = writeln!(out, "\n[[fired]]\nkind = {}", quote_toml_string(&self.kind));
        let hosts: Vec<String> = self.hosts.iter().map(|h| quote_toml_string(h)).collect();
        let _ = writeln!(out, "hosts = [{}]", hosts.join(", "));
        match &self.when {
            Some(Timing::Triggered { source, on, nth, after }) => {
                let on = on
                    .as_ref()
                    .map_or(String::new(), |on| format!("on = {}, ", quote_toml_string(on)));
                let awaited = source.key_in_plan_file();
                let (key, value) = awaited.unwrap_or_else(|| ("event", source.to_string()));
                let awaited = format!("{key} = {}", quote_toml_string(&value));
                let after = format_duration_ns(*after);
                let _ =
                    writeln!(out, "when = {{ {awaited}, {on}nth = {nth}, after = \"{after}\" }}");
            }
            _ => {
                let _ = writeln!(out, "at = \"{}\"", format_duration_ns(self.at));
            }
        }
        let _ = writeln!(out, "lasts = \"{}\"", format_duration_ns(self.lasts));
        let _ = writeln!(out, "trigger = {}", quote_toml_string(&self.trigger));
        let _ = writeln!(out, "draws = \"{}.{}\"", self.origin.0, self.origin.1);
        for (key, value) in &self.params {
            let _ = writeln!(out, "{key} = {}", quote_toml_string(value));
        }
        if let Some(anchor) = anchor {
            anchor.write_key(out);
        }
        match &self.survivors {
            Some(survivors) => write_survivors(out, "fired.survivors", survivors),
            None => _ = writeln!(out, "survivors = \"{SAMPLED_KEYWORD}\""),
        }
    }
}

fn write_survivors(out: &mut String, array: &str, survivors: &SurvivorsByHost) {
    for (host, list) in survivors {
        for Survivor { path, dirty_bytes, kept_bytes } in list {
            let _ = writeln!(
                out,
                "[[{array}]]\nhost = {}\npath = {}\ndirty = \"{dirty_bytes}B\"\nkept = \"{kept_bytes}B\"",
                quote_toml_string(host),
                quote_toml_string(path),
            );
        }
    }
}

/// Returns the key and message of an error that makes further parsing pointless: an empty file or
/// an unsupported format version.
fn find_fatal_plan_error(reader: &mut SettingsReader<'_>) -> Option<(&'static str, String)> {
    if reader.doc.keys().next().is_none() {
        return Some((
            "",
            "the file contains no plan; create one with `run --keep-plan`".to_string(),
        ));
    }
    let format = reader
        .read_scalar("plan", "format")
        .filter(|format| (1..=PLAN_FORMAT_VERSION).all(|known| *format != known.to_string()))?;
    let tool_version = reader.read_scalar("plan", "tool").unwrap_or_else(|| "unknown".to_string());
    let why = format!(
        "this plan is in format {format}, written by version {tool_version}; this program reads formats \
         1 to {PLAN_FORMAT_VERSION}. Replay it with the version that wrote it, or a later one"
    );
    Some(("plan.format", why))
}

/// Reads `[plan]`.
fn read_plan_table(reader: &mut SettingsReader<'_>) -> Plan {
    let scenario = reader.read_scalar("plan", "scenario");
    reader.read_scalar("plan", "tool");
    let branch = read_plan_value(reader, "branch", Branch::parse);
    let seed = |text: &str| {
        text.parse::<u64>()
            .map_err(|_| format!("`{text}` is not a seed; expected a non-negative integer"))
    };
    let seed = read_plan_value(reader, "seed", seed);
    let latency_mode = read_plan_value(reader, "weather", |text| match text {
        NO_JITTER_KEYWORD => Ok(LatencyJitterMode::Calm),
        _ => {
            Err(format!("unknown value `{text}`; the only allowed value is `{NO_JITTER_KEYWORD}`"))
        }
    });
    let load = read_plan_value(reader, "load", |text| parse_duration(text).map(nanos));
    Plan { scenario, branch, seed, sky: latency_mode.unwrap_or_default(), load, ..Plan::default() }
}

/// Reads and parses an optional key of `[plan]`.
fn read_plan_value<T, E: Into<String>>(
    reader: &mut SettingsReader<'_>,
    name: &str,
    parse: impl Fn(&str) -> Result<T, E>,
) -> Option<T> {
    let text = reader.read_scalar("plan", name)?;
    parse(&text).map_err(|why| reader.add_problem(&format!("plan.{name}"), why)).ok()
}

/// Reads `[expect]` and `[envelope]`, if present.
fn read_expect_table(reader: &mut SettingsReader<'_>) -> Option<ExpectedOutcome> {
    if !reader.doc.has_table("expect") {
        reader.declare_key("", "expect");
        reader.declare_key("", "envelope");
        return None;
    }
    let mut read_key = |name: &str| reader.read_scalar("expect", name);
    let check = read_key("check").unwrap_or_default();
    let class = read_key("class").unwrap_or_default();
    let interleaving = read_key("weave");
    let digest = read_key("digest").unwrap_or_default();
    if check.is_empty() {
        reader.add_problem(
            "expect",
            "missing key `check`: a saved plan must name the check that it violates",
        );
    }
    if !FailureClass::ALL.iter().any(|c| c.word() == class) {
        let hint =
            crate::spelling::unknown_name_hint(&class, FailureClass::ALL.iter().map(|c| c.word()));
        reader.add_problem("expect.class", format!("unknown failure class `{class}`{hint}"));
    }
    let interleaving = interleaving.map_or(Some(0), |text| text.parse().ok());
    if interleaving.is_none() {
        reader.add_problem(
            "expect.weave",
            "expected a non-negative integer (the number of the task interleaving)",
        );
    }
    let [bugs, sets, mute] =
        ["plants", "sets", "mute"].map(|name| reader.read_list("expect", name));
    if let Some(bad) = sets.iter().find(|set| !set.contains('=')) {
        reader.add_problem("expect.sets", format!("`{bad}` is not KEY=VALUE"));
    }
    let mut envelope = BTreeMap::new();
    for name in reader.doc.children("envelope") {
        let hash = reader.read_scalar("envelope", &name);
        envelope.extend(hash.map(|hash| (name, hash)));
    }
    reader.declare_key("", "envelope");
    Some(ExpectedOutcome {
        check,
        class,
        plants: bugs,
        sets: sets.iter().map(|set| super::migrate_stored_setting(set)).collect(),
        mute,
        weave: interleaving?,
        digest,
        envelope,
    })
}

host::settings! {
    /// A `[[fired]]` entry of a plan file.
    pub struct FiredFaultEntry {
        /// The name of the fault.
        kind: Text = "";
        /// The time at which it fires, since the start of the run.
        at: Duration = "0ns", "0ns..24h";
        /// How long it lasts. Zero means until the heal phase.
        lasts: Duration = "0ns", "0ns..24h";
        /// A description of the original trigger, for display.
        trigger: Text = "";
        /// `ENTRY.REPETITION`: the index of the scenario's `[[fault]]` (from 0) and the repetition
        /// (from 1). They key the fault's random streams.
        draws: Text = "0.0";
    }
}

fn read_fired_fault(
    reader: &mut SettingsReader<'_>,
    registry: &Registry,
    section: &str,
    nodes: u64,
) -> Option<FiredFault> {
    let head: FiredFaultEntry = reader.read_settings(section, "");
    let hosts = reader.read_list(section, "hosts");
    if let Some(host) = hosts.iter().find(|h| !is_host_name(h, nodes)) {
        let text = format!("unknown host `{host}`; the hosts are n1 to n{nodes}");
        reader.add_problem(&format!("{section}.hosts"), text);
    }
    let Some(definition) = registry.fault(&head.kind.0) else {
        let hint = crate::spelling::unknown_name_hint(
            &head.kind.0,
            registry.faults.iter().map(|w| w.word),
        );
        reader.add_problem(
            &format!("{section}.kind"),
            format!("unknown fault `{}`{hint}", head.kind.0),
        );
        return None;
    };
    let mut params = Params::new();
    reader.read_fields(section, "", &definition.fields, &mut |name, text| {
        params.insert(name.to_string(), text.to_string());
        definition.validate_param(name, text)
    });
    let array = format!("{section}.survivors");
    let survivors = match reader.doc.get(&array).map(|item| &item.value) {
        Some(RawValue::One(_)) => {
            if reader.read_scalar(section, "survivors").as_deref() != Some(SAMPLED_KEYWORD) {
                let text = format!("expected `{SAMPLED_KEYWORD}`, or [[fired.survivors]] tables");
                reader.add_problem(&array, text);
            }
            None
        }
        _ => Some(read_survivors(reader, &array)),
    };
    reader.declare_key(section, "survivors");
    let at = nanos(head.at);
    let lasts = nanos(head.lasts);
    let kind = head.kind.0;
    let trigger = head.trigger.0;
    let origin = head.draws.0.split_once('.').and_then(|(entry, n)| {
        let entry = entry.parse::<u32>().ok()?;
        let n = n.parse::<u32>().ok()?;
        Some((u64::from(entry), u64::from(n)))
    });
    let Some(origin) = origin else {
        let text = format!(
            "`{}` is not valid; expected FAULT_INDEX.REPETITION, such as 3.1",
            head.draws.0
        );
        reader.add_problem(&format!("{section}.draws"), text);
        return None;
    };
    let when = read_fired_trigger(reader, registry, section, nodes);
    Some(FiredFault { kind, params, hosts, at, trigger, lasts, survivors, origin, when })
}

/// Reads the tables of `array`, which say what survived a power loss.
fn read_survivors(reader: &mut SettingsReader<'_>, array: &str) -> SurvivorsByHost {
    let mut survivors: SurvivorsByHost = Vec::new();
    for i in 0..reader.doc.count_tables(array) {
        let entry_key = format!("{array}.{i}");
        let host = reader.read_scalar(&entry_key, "host").unwrap_or_default();
        let path = reader.read_scalar(&entry_key, "path").unwrap_or_default();
        let mut size = |name: &str| {
            let text = reader.read_scalar(&entry_key, name)?;
            <Size as Setting>::parse(&text, "").ok().map(|s| s.0)
        };
        let (Some(dirty_bytes), Some(kept_bytes)) = (size("dirty"), size("kept")) else {
            reader.add_problem(
                &entry_key,
                "a `survivors` entry needs `dirty` and `kept`, both as sizes such as \"512B\"",
            );
            continue;
        };
        let survivor = Survivor { path, dirty_bytes, kept_bytes };
        match survivors.last_mut() {
            Some((last, list)) if *last == host => list.push(survivor),
            _ => survivors.push((host, vec![survivor])),
        }
    }
    survivors
}

/// Reads the event trigger of a `[[fired]]` entry, if it has one.
fn read_fired_trigger(
    reader: &mut SettingsReader<'_>,
    registry: &Registry,
    section: &str,
    nodes: u64,
) -> Option<Timing> {
    if !reader.doc.has_table(&format!("{section}.when")) {
        if reader.read_scalar(section, "when").is_some() {
            let text = "expected { event = .., nth = .., after = .. }; for a fixed time use `at`";
            reader.add_problem(&format!("{section}.when"), text);
        }
        return None;
    }
    match TimingRanges::read(reader, registry, section, nodes)? {
        Timing::Triggered { source, .. } if source.key_in_plan_file().is_none() => {
            let text = format!("a plan file cannot wait for {source}; for a fixed time use `at`");
            reader.add_problem(&format!("{section}.when"), text);
            None
        }
        Timing::Triggered { source, on, nth, after }
            if nth.0 == nth.1 && nth.0 != EACH_OCCURRENCE && after.min == after.max =>
        {
            let after = nanos(after.min);
            Some(Timing::Triggered { source, on, nth: nth.0, after })
        }
        _ => {
            let text =
                "in a plan file, `nth` and `after` must be single values, not ranges or `each`";
            reader.add_problem(&format!("{section}.when"), text);
            None
        }
    }
}
