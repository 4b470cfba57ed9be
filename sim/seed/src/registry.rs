//! The registry of all nodes, workloads, faults and checks, by name. The simulator core has none
//! built in. The program registers them, and a user's node is one more entry in that list.
//!
//! Each entry describes its parameters, so parsing, `explain` and `show` share one source.

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;

use host::settings::{SettingField, Settings};
use host::simulated::services::ServiceSpec;
use host::{Host, Members, Microbenchmark};
use record::event::{ClientEvent, KernelEvent};
use util::{Invalid, invalid};

use crate::check::Check;
pub use crate::check::PropertyKind;
use crate::fault::Fault;
use crate::fault::properties::FaultProperties;
use crate::readiness::ReadinessCondition;
use crate::workload::Workload;
use crate::world::{DiskEvent, GuessEvent};

/// Unparsed parameter values, by key. The valid keys are the `fields` of the [`Definition`].
pub type Params = BTreeMap<String, String>;

/// The future that runs a node from one boot until it exits.
pub type NodeFuture = Pin<Box<dyn Future<Output = io::Result<()>> + Send>>;
/// Boots a node on a host.
pub type BootFn = Arc<dyn Fn(Host, Members) -> NodeFuture + Send + Sync>;

type ResultOrParamError<T> = Result<T, (String, Invalid)>;
type Factory<T> = Box<dyn Fn(&Params) -> ResultOrParamError<T> + Send + Sync>;
type HostCountValidator = Box<dyn Fn(&Params, u64) -> Result<(), Invalid> + Send + Sync>;
type ServiceFn = Box<dyn Fn(&Params) -> ServiceSpec + Send + Sync>;
type ReadinessFn = Box<dyn Fn(&Params) -> Option<ReadinessCondition> + Send + Sync>;

/// The definition of a node, workload or fault: its name, its parameters and its constructor.
pub struct Definition<T> {
    /// The name that scenarios use.
    pub word: &'static str,
    /// A description in a sentence or two.
    pub about: &'static str,
    /// The parameters that it accepts.
    pub fields: Vec<SettingField>,
    /// The names of the events that it emits. Only for nodes and workloads.
    pub events: &'static [&'static [&'static str]],
    /// The bugs that `--plant` can inject, as (name, description). Only for nodes.
    pub plants: &'static [(&'static str, &'static str)],
    /// Whether its events contain wall-clock time. Only for nodes and workloads.
    pub dated: bool,
    /// The default checks, which must hold under any fault, as written in a scenario. Only for
    /// nodes.
    pub promises: &'static [&'static str],
    /// The default of `default_duration_jitter`. Only for nodes.
    pub(crate) default_duration_jitter: Option<&'static str>,
    /// What the load phase waits for on a host with the given settings. Only for nodes.
    pub(crate) readiness: Option<ReadinessFn>,
    /// How a host with the given settings is supervised. Only for nodes.
    pub(crate) service: Option<ServiceFn>,
    validate_values: fn(&Params) -> ResultOrParamError<()>,
    is_unmodified_code: bool,
    fault_properties: FaultProperties,
    factory: Factory<T>,
    host_count_validator: Option<HostCountValidator>,
}

impl<T> Definition<T> {
    fn new<C: Settings>(
        word: &'static str,
        about: &'static str,
        make: impl Fn(&Params) -> ResultOrParamError<T> + Send + Sync + 'static,
    ) -> Definition<T> {
        Definition {
            word,
            about,
            fields: C::fields(),
            events: &[],
            plants: &[],
            dated: false,
            promises: &[],
            default_duration_jitter: None,
            readiness: None,
            service: None,
            validate_values: |params| parse_settings::<C>(params).map(drop),
            is_unmodified_code: false,
            fault_properties: FaultProperties::NONE,
            factory: Box::new(make),
            host_count_validator: None,
        }
    }

    /// Constructs an instance. The error is (parameter, message), where the parameter is empty if
    /// the combination of values is invalid.
    pub fn make(&self, params: &Params) -> ResultOrParamError<T> {
        (self.factory)(params)
    }

    /// Constructs an instance from `params` overridden by `changes`.
    pub(crate) fn make_with_overrides(
        &self,
        params: &Params,
        changes: &Params,
    ) -> Result<T, Invalid> {
        let names = || self.fields.iter().map(|field| field.name);
        if let Some(key) = changes.keys().find(|key| !names().any(|name| name == *key)) {
            return Err(invalid!(
                "`{}`: {}",
                self.word,
                unknown_name_error("setting", key, names())
            ));
        }
        let all = params.clone().into_iter().chain(changes.clone()).collect();
        self.make(&all).map_err(
            |(key, why)| {
                if key.is_empty() { why } else { invalid!("{key}: {why}") }
            },
        )
    }

    /// Validates the value of one parameter, ignoring constraints that involve the others.
    pub fn validate_param(&self, name: &str, text: &str) -> Result<(), Invalid> {
        (self.validate_values)(&Params::from([(name.to_string(), text.to_string())]))
            .map_err(|(_, why)| why)
    }

    /// Validates the parameters for a cluster of `hosts` hosts.
    pub fn validate_host_count(&self, params: &Params, hosts: u64) -> Result<(), Invalid> {
        self.host_count_validator.as_ref().map_or(Ok(()), |fits| fits(params, hosts))
    }

    /// Adds a function that validates the settings against the number of hosts.
    pub fn with_host_count_validator<C: Settings>(
        self,
        fits: fn(&C, u64) -> Result<(), String>,
    ) -> Definition<T> {
        let fits = move |params: &Params, hosts| {
            let config = parse_settings(params).map_err(|(_, why)| why)?;
            Ok(fits(&config, hosts)?)
        };
        Definition { host_count_validator: Some(Box::new(fits)), ..self }
    }

    /// Marks a node or workload whose events contain wall-clock time. Its runs are identical only
    /// if they use the same simulated date.
    pub fn with_wall_clock_events(self) -> Definition<T> {
        Definition { dated: true, ..self }
    }

    /// Sets the node's default checks: `always` and `eventually` checks, written as in `[check]`.
    /// They apply to a scenario that sets neither list.
    pub fn with_default_checks(self, promises: &'static [&'static str]) -> Definition<T> {
        Definition { promises, ..self }
    }

    /// Makes the load phase wait for the hosts whose settings give them a readiness condition.
    pub fn with_readiness<C: Settings>(
        self,
        condition_of: fn(&C) -> Option<ReadinessCondition>,
    ) -> Definition<T> {
        let readiness = move |params: &Params| condition_of(&parse_settings(params).ok()?);
        Definition { readiness: Some(Box::new(readiness)), ..self }
    }

    /// Gives the hosts names, a start order and a restart policy from their settings.
    pub fn with_services<C: Settings>(self, spec_of: fn(&C) -> ServiceSpec) -> Definition<T> {
        let service = move |params: &Params| spec_of(&parse_settings(params).unwrap_or_default());
        Definition { service: Some(Box::new(service)), ..self }
    }

    /// Marks a node whose code was not written for the simulator. Like a program, it has a Linux
    /// file system, its clients are restarted, and it may depend on the order of a `HashMap`.
    pub fn with_unmodified_code(self) -> Definition<T> {
        Definition { is_unmodified_code: true, ..self }
    }

    /// Sets the default `duration_jitter` for scenarios that use this node.
    pub fn with_default_duration_jitter(self, jitter: &'static str) -> Definition<T> {
        Definition { default_duration_jitter: Some(jitter), ..self }
    }
}

impl Definition<Arc<dyn Fault>> {
    /// Declares the fault's properties.
    pub fn with_properties(self, fault_properties: FaultProperties) -> Self {
        Definition { fault_properties, ..self }
    }
}

impl Definition<Arc<dyn Workload>> {
    /// Defines a workload that exists already, and has no parameters.
    pub fn of_workload(
        word: &'static str,
        about: &'static str,
        workload: impl Workload + 'static,
    ) -> Self {
        let workload: Arc<dyn Workload> = Arc::new(workload);
        Definition::new::<NoParams>(word, about, move |_| Ok(workload.clone()))
    }
}

/// The events that a trigger can wait for in any scenario.
pub(crate) fn simulator_event_names() -> impl Iterator<Item = &'static str> {
    let events = [KernelEvent::WORDS, DiskEvent::NAMES, ClientEvent::WORDS, GuessEvent::WORDS];
    events.into_iter().flatten().copied()
}

fn parse_settings<S: Settings>(params: &Params) -> ResultOrParamError<S> {
    let mut settings = S::default();
    for (key, text) in params {
        settings.set(key, text).map_err(|why| (key.clone(), why))?;
    }
    Ok(settings)
}

/// Defines a node: production code that runs on a host.
pub fn define_node<C, F, R>(
    word: &'static str,
    about: &'static str,
    bugs: &'static [(&'static str, &'static str)],
    events: &'static [&'static [&'static str]],
    validate: fn(&C) -> Result<(), String>,
    run: R,
) -> Definition<BootFn>
where
    C: Settings,
    F: Future<Output = io::Result<()>> + Send + 'static,
    R: Fn(Host, C, Members) -> F + Clone + Send + Sync + 'static,
{
    let make = move |params: &Params| {
        let config: C = parse_settings(params)?;
        validate(&config).map_err(|why| (String::new(), why.into()))?;
        let run = run.clone();
        let boot: BootFn =
            Arc::new(move |host, members| Box::pin(run(host, config.clone(), members)));
        Ok(boot)
    };
    Definition { plants: bugs, events, ..Definition::new::<C>(word, about, make) }
}

/// Defines a workload.
pub fn define_workload<C, W>(
    word: &'static str,
    about: &'static str,
    make: fn(C) -> Result<W, Invalid>,
) -> Definition<Arc<dyn Workload>>
where
    C: Settings,
    W: Workload + 'static,
{
    let make = move |params: &Params| {
        let instance = make(parse_settings(params)?).map_err(|why| (String::new(), why))?;
        Ok(Arc::new(instance) as Arc<dyn Workload>)
    };
    Definition::new::<C>(word, about, make)
}

/// Defines a fault.
pub fn define_fault<C, F>(
    word: &'static str,
    about: &'static str,
    make: fn(C) -> F,
) -> Definition<Arc<dyn Fault>>
where
    C: Settings,
    F: Fault + 'static,
{
    let make =
        move |params: &Params| Ok(Arc::new(make(parse_settings::<C>(params)?)) as Arc<dyn Fault>);
    Definition::new::<C>(word, about, make)
}

host::settings! {
    /// The settings type for a fault without parameters.
    pub struct NoParams {}
}

/// Constructs a check from its optional argument, such as `5s` in `leader_within(5s)`.
pub type MakeCheck = fn(Option<&str>) -> Result<Box<dyn Check>, Invalid>;

/// The definition of a check.
pub struct CheckDefinition {
    /// The name that scenarios use.
    pub word: &'static str,
    /// The property that it checks, in English.
    pub about: &'static str,
    /// The kind of property, such as `always` or `eventually`.
    pub claim: PropertyKind,
    /// Constructs the check from its optional argument in parentheses.
    pub make: MakeCheck,
}

/// A file that is compiled into the program: (name without extension, contents).
pub type EmbeddedFile = (&'static str, &'static str);

/// Everything that a scenario or a command can refer to by name.
#[derive(Default)]
pub struct Registry {
    /// The systems under test.
    pub nodes: Vec<Definition<BootFn>>,
    /// The client workloads.
    pub workloads: Vec<Definition<Arc<dyn Workload>>>,
    /// The faults that can be injected.
    pub faults: Vec<Definition<Arc<dyn Fault>>>,
    /// The checks that judge a run.
    pub checks: Vec<CheckDefinition>,
    /// The built-in scenarios.
    pub scenarios: Vec<EmbeddedFile>,
    /// The built-in studies.
    pub studies: Vec<EmbeddedFile>,
    /// The built-in profiles.
    pub profiles: Vec<EmbeddedFile>,
    /// The built-in layouts of published reports.
    pub documents: Vec<EmbeddedFile>,
    /// Pieces of node code whose CPU cost can be measured.
    pub calibrations: Vec<Microbenchmark>,
    /// The metrics, as (name, description).
    pub measures: Vec<(&'static str, &'static str)>,
    /// The directory that contains `scenarios/`, `studies/` and `profiles/`, relative to the
    /// project root. Empty means `sim`.
    pub home: &'static str,
    /// The command that starts the program from the project root. Empty means `cargo wavetank`.
    pub program: &'static str,
}

impl Registry {
    /// The directory that contains `scenarios/` and `profiles/`, relative to the project root.
    pub fn home(&self) -> &'static str {
        if self.home.is_empty() { "sim" } else { self.home }
    }

    /// The command that starts the program from the project root. Printed commands begin with it.
    pub fn launch_command(&self) -> &'static str {
        if self.program.is_empty() { "cargo wavetank" } else { self.program }
    }

    /// Looks up a published report by name or number and returns (name, number). The name stands in
    /// for a missing number, and an unknown `id` is returned as both.
    pub fn lookup_published_report<'a>(&'a self, id: &'a str) -> (&'a str, &'a str) {
        let number = |text: &'static str| {
            let mut lines = text.lines();
            lines.find_map(|line| line.strip_prefix("number = \"")?.strip_suffix('"'))
        };
        let mut numbered = self.documents.iter().map(|(name, text)| (*name, number(text)));
        let found = numbered.find(|(name, number)| *name == id || *number == Some(id));
        found.map_or((id, id), |(name, number)| (name, number.unwrap_or(name)))
    }

    /// Looks up a node by name.
    pub fn node(&self, name: &str) -> Option<&Definition<BootFn>> {
        self.nodes.iter().find(|w| w.word == name)
    }

    /// See [`Definition::with_unmodified_code`].
    pub fn runs_unmodified_code(&self, node: &str) -> bool {
        self.node(node).is_some_and(|node| node.is_unmodified_code)
    }

    /// Returns the name of every event that a trigger can wait for.
    pub fn event_words(&self) -> Vec<&'static str> {
        let nodes = self.nodes.iter().flat_map(|n| n.events.concat());
        nodes.chain(simulator_event_names()).collect()
    }

    /// Looks up a workload by name.
    pub fn workload(&self, name: &str) -> Option<&Definition<Arc<dyn Workload>>> {
        self.workloads.iter().find(|w| w.word == name)
    }

    /// Looks up a fault by name.
    pub fn fault(&self, name: &str) -> Option<&Definition<Arc<dyn Fault>>> {
        self.faults.iter().find(|w| w.word == name)
    }

    /// What the fault of this name declares about itself.
    pub fn fault_properties(&self, name: &str) -> FaultProperties {
        self.fault(name).map_or(FaultProperties::NONE, |fault| fault.fault_properties)
    }

    /// Looks up a check by name.
    pub fn check(&self, name: &str) -> Option<&CheckDefinition> {
        self.checks.iter().find(|w| w.word == name)
    }
}

pub use crate::spelling::{did_you_mean, unknown_name_error};
