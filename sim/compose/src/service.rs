//! Converts the keys of a service that do not involve other services.

use std::collections::BTreeMap;

use crate::diagnostics::Diagnostics;
use crate::dotenv::{self, EnvFormat};
use crate::error::Result;
use crate::model::Service;
use crate::node::{Node, Value, Variables};
use crate::scalar::{boolean, duration, size_bytes};
use crate::{keys, lifecycle, network, shell_words};

/// Returns the service without its replicas, networks, dependencies and mounts.
pub(crate) fn convert(
    project: &str,
    name: &str,
    node: &Node,
    diagnostics: &mut Diagnostics,
) -> Service {
    keys::SERVICE.check(node, diagnostics);
    if name.is_empty() || !name.chars().all(|it| it.is_ascii_alphanumeric() || "._-".contains(it)) {
        diagnostics.error(node.error("use only letters, digits, `.`, `_` and `-` in the name"));
    }
    let image = string(node, "image", diagnostics);
    let is_built = node.get("build").is_some();
    if image.is_none() && !is_built {
        diagnostics.error(node.error("has neither `image` nor `build`; add one"));
    }
    let healthcheck = diagnostics.recover(node.field("healthcheck", lifecycle::healthcheck));
    let extra_hosts = diagnostics.recover(network::extra_hosts(node));
    if extra_hosts.iter().any(|(_, address)| address == network::HOST_GATEWAY) {
        diagnostics.not_modelled("extra_hosts.host-gateway");
    }
    let health_timing = diagnostics.recover(node.field("healthcheck", lifecycle::health_timing));
    let tcp_ports = network::tcp_ports(node, diagnostics);
    Service {
        name: name.to_owned(),
        image: image.unwrap_or_else(|| format!("{project}-{name}")),
        is_built,
        command: node.get("command").map(|it| argv(it, diagnostics)),
        entrypoint: node.get("entrypoint").map(|it| argv(it, diagnostics)),
        environment: environment(node, diagnostics),
        user: string(node, "user", diagnostics),
        added_groups: diagnostics
            .recover(node.field("group_add", Node::strings))
            .unwrap_or_default(),
        working_dir: string(node, "working_dir", diagnostics),
        hostname: string(node, "hostname", diagnostics),
        container_name: string(node, "container_name", diagnostics),
        extra_hosts,
        shm_bytes: diagnostics.recover(node.field("shm_size", size_bytes)).filter(|it| *it > 0),
        restart: diagnostics.recover(lifecycle::restart(node)),
        health_timing: health_timing.unwrap_or_default(),
        healthcheck: healthcheck.unwrap_or_default(),
        tcp_ports: diagnostics.recover(tcp_ports),
        init: diagnostics.recover(node.field("init", boolean)).unwrap_or(false),
        is_read_only: diagnostics.recover(node.field("read_only", boolean)).unwrap_or(false),
        keeps_stdin_open: ["stdin_open", "tty"]
            .iter()
            .any(|key| diagnostics.recover(node.field(key, boolean)) == Some(true)),
        stop_signal: string(node, "stop_signal", diagnostics),
        stop_grace_period: diagnostics.recover(node.field("stop_grace_period", duration)),
        ..Service::default()
    }
}

/// The value of a key, unless it is missing or empty.
fn string(service: &Node, key: &str, diagnostics: &mut Diagnostics) -> Option<String> {
    diagnostics
        .recover(service.field(key, Node::text))
        .filter(|it| !it.is_empty())
        .map(str::to_owned)
}

fn argv(node: &Node, diagnostics: &mut Diagnostics) -> Vec<String> {
    let Some(text) = node.as_str() else { return diagnostics.recover(node.strings()) };
    let unbalanced =
        || node.error("has an unclosed quote or an unquoted parenthesis; write a list");
    let (words, discarded) = diagnostics.recover(shell_words::split(text).ok_or_else(unbalanced));
    if !discarded.is_empty() {
        diagnostics
            .note(node.error(format!("compose discards `{}`; use `sh -c`", discarded.trim())));
    }
    words
}

fn environment(service: &Node, diagnostics: &mut Diagnostics) -> BTreeMap<String, Option<String>> {
    let mut explicit = Variables::new();
    let mut unset = Vec::new();
    for (name, node) in service.entries_of("environment") {
        match node.value {
            Value::Null => unset.push(name),
            _ => _ = explicit.insert(name.clone(), diagnostics.recover(node.text()).to_owned()),
        }
    }
    let mut variables = Variables::new();
    for entry in service.items_of("env_file") {
        let result = read_env_file(entry, &explicit, &mut variables, diagnostics);
        diagnostics.recover(result);
    }
    variables.keys().for_each(|name| diagnostics.variables.add_found(name));
    let set = variables.into_iter().chain(explicit).map(|(name, value)| (name, Some(value)));
    set.chain(unset.into_iter().map(|name| (name.clone(), None))).collect()
}

fn read_env_file(
    entry: &Node,
    explicit: &Variables,
    variables: &mut Variables,
    diagnostics: &mut Diagnostics,
) -> Result<()> {
    keys::ENV_FILE.check(entry, diagnostics);
    let path = entry.require("path")?.path()?;
    let format = match entry.field("format", Node::text)? {
        None => EnvFormat::Compose,
        Some("raw") => EnvFormat::Raw,
        Some(other) => return Err(entry.error(format!("expected the format `raw`, not `{other}`"))),
    };
    let is_optional = entry.field("required", boolean)? == Some(false);
    // An exhausted budget has already been reported.
    if is_optional && !path.exists() || diagnostics.budget.is_exhausted() {
        return Ok(());
    }
    dotenv::read(&path, format, &[&entry.file.variables, explicit], variables, diagnostics)
        .map_err(|error| entry.error(error))
}
