//! Rewrites the short syntaxes as long ones, so that merging and conversion see a single form.

use crate::diagnostics::Diagnostics;
use crate::error::Result;
use crate::node::{Mapping, MergeTag, Node, Value};

/// The options of the short syntax of a tmpfs, most of which the long syntax lacks.
pub(crate) const TMPFS_OPTIONS_KEY: &str = "x-tmpfs-options";

pub(crate) fn normalize(document: &mut Node, diagnostics: &mut Diagnostics) -> Result<()> {
    document.map()?;
    for section in ["services", "volumes", "networks", "secrets", "configs"] {
        document.field(section, Node::map)?;
    }
    let Some(Node { value: Value::Map(services), .. }) = document.get_mut("services") else {
        return Ok(());
    };
    for service in services.values_mut() {
        let Value::Map(fields) = &mut service.value else { continue };
        for (key, node) in fields {
            if node.tag == Some(MergeTag::Reset) || matches!(node.value, Value::Null) {
                continue;
            }
            node.value = match key.as_str() {
                "environment" => environment(node, diagnostics)?,
                "depends_on" => {
                    by_name(node, &[("condition", "service_started"), ("required", "true")])?
                }
                "networks" => by_name(node, &[])?,
                "extra_hosts" => extra_hosts(node)?,
                "extends" => expand(node, |name| Ok(node.with_fields(&[("service", name)])))?.value,
                "env_file" => list(node, |item, path| Ok(item.with_fields(&[("path", path)])))?,
                "secrets" | "configs" => {
                    list(node, |item, name| Ok(item.with_fields(&[("source", name)])))?
                }
                "volumes" => list(node, volume)?,
                "tmpfs" => list(node, tmpfs)?,
                "ports" | "expose" => list(node, port)?,
                _ => continue,
            };
        }
    }
    Ok(())
}

/// Applies `long_form` if the node is a string.
fn expand(node: &Node, long_form: impl Fn(&str) -> Result<Node>) -> Result<Node> {
    let expanded = node.as_str().map_or_else(|| Ok(node.clone()), long_form)?;
    Ok(Node { tag: node.tag, ..expanded })
}

fn list(node: &Node, long_form: fn(&Node, &str) -> Result<Node>) -> Result<Value> {
    let items = node.items().iter().map(|item| expand(item, |text| long_form(item, text)));
    items.collect::<Result<_>>().map(Value::List)
}

/// Turns a list of names into a mapping whose values have `fields`.
fn by_name(node: &Node, fields: &[(&str, &str)]) -> Result<Value> {
    let entries = mapping(node, |item, name| (name.to_owned(), item.with_fields(fields)));
    entries.map(Value::Map)
}

fn mapping(node: &Node, entry: impl Fn(&Node, &str) -> (String, Node)) -> Result<Mapping> {
    match &node.value {
        Value::Map(map) => Ok(map.clone()),
        Value::List(items) => items.iter().map(|item| Ok(entry(item, item.text()?))).collect(),
        _ => Err(node.error("expected a list or a mapping")),
    }
}

fn environment(node: &Node, diagnostics: &mut Diagnostics) -> Result<Value> {
    let mut map = mapping(node, |item, text| match text.split_once('=') {
        Some((name, value)) => (name.to_owned(), item.with(Value::Scalar(value.to_owned()))),
        None => (text.to_owned(), item.with(Value::Null)),
    })?;
    for (name, entry) in &mut map {
        if let Value::Null = entry.value
            && let Some(inherited) = diagnostics.variables.look_up(name, &[&node.file.variables])
        {
            diagnostics.budget.charge(inherited.len()).map_err(|cause| entry.error(cause))?;
            entry.is_interpolated = true;
            entry.value = Value::Scalar(inherited.clone());
        }
    }
    Ok(Value::Map(map))
}

/// Turns a list of `NAME=ADDRESS` or `NAME:ADDRESS` into a mapping to lists of addresses.
fn extra_hosts(node: &Node) -> Result<Value> {
    let Value::List(items) = &node.value else { return Ok(Value::Map(node.map()?.clone())) };
    let mut map = Mapping::new();
    for item in items {
        let text = item.text()?;
        let (name, address) = (text.split_once('=').or(text.split_once(':')))
            .ok_or_else(|| item.error(format!("expected NAME=ADDRESS, not `{text}`")))?;
        let list = map.entry(name.to_owned()).or_insert(item.with(Value::List(Vec::new())));
        if let Value::List(addresses) = &mut list.value {
            addresses.push(item.with(Value::Scalar(address.to_owned())));
        }
    }
    Ok(Value::Map(map))
}

fn volume(item: &Node, text: &str) -> Result<Node> {
    let invalid = || item.error(format!("expected [SOURCE:]TARGET[:OPTIONS], not `{text}`"));
    let parts: Vec<_> = text.split(':').collect();
    let (source, target, options) = match parts[..] {
        _ if parts.contains(&"") => return Err(invalid()),
        [target] => ("", target, ""),
        [source, target] => (source, target, ""),
        [source, target, options] => (source, target, options),
        _ => return Err(invalid()),
    };
    let kind = if source.starts_with(['.', '/', '~']) { "bind" } else { "volume" };
    let mut long = item.with_fields(&[
        ("type", kind),
        ("source", source),
        ("target", target),
        ("read_only", flag(options, "ro")),
    ]);
    if let Value::Map(fields) = &mut long.value {
        fields.insert("volume".into(), item.with_fields(&[("nocopy", flag(options, "nocopy"))]));
    }
    Ok(long)
}

fn tmpfs(item: &Node, text: &str) -> Result<Node> {
    let (target, options) = text.split_once(':').unwrap_or((text, ""));
    Ok(item.with_fields(&[
        ("type", "tmpfs"),
        ("target", target),
        ("read_only", flag(options, "ro")),
        (TMPFS_OPTIONS_KEY, options),
    ]))
}

/// Whether a comma-separated list contains `name`, as a YAML boolean.
fn flag(options: &str, name: &str) -> &'static str {
    if options.split(',').any(|option| option == name) { "true" } else { "false" }
}

fn port(item: &Node, text: &str) -> Result<Node> {
    let container = text.rsplit_once(':').map_or(text, |(_, container)| container);
    let (target, protocol) = container.split_once('/').unwrap_or((container, "tcp"));
    Ok(item.with_fields(&[("target", target), ("protocol", protocol)]))
}
