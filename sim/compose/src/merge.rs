//! Merges normalised trees: mappings by key, lists by appending, scalars by replacing.

use crate::node::{MergeTag, Node, Value};

/// Merges `upper` into `base`. Nodes tagged `!reset` remain until [`apply_tags`].
///
/// `!reset` also removes a variable that `base` has written in list syntax. Compose keeps it.
pub(crate) fn merge(base: &mut Node, upper: Node) {
    if upper.tag.is_some() || base.tag == Some(MergeTag::Reset) {
        *base = upper;
        return;
    }
    let is_environment =
        &*upper.key_path != "services.environment" && upper.key_path.ends_with(".environment");
    match (&mut base.value, upper.value) {
        (_, Value::Null) => {}
        (Value::List(items), Value::List(more)) => items.extend(more),
        (Value::Map(map), Value::Map(more)) => {
            for (key, value) in more {
                match map.get_mut(&key) {
                    Some(existing) if !is_environment && !is_argv(&key, existing) => {
                        merge(existing, value)
                    }
                    _ => _ = map.insert(key, value),
                }
            }
        }
        (_, value) => *base = Node { value, ..upper },
    }
}

/// An argv is replaced as a whole. A service that is named `test` is not one.
fn is_argv(key: &str, node: &Node) -> bool {
    matches!(key, "command" | "entrypoint" | "test") && !matches!(node.value, Value::Map(_))
}

/// Removes the nodes tagged `!reset`, and clears the other tags.
pub(crate) fn apply_tags(node: &mut Node) {
    let keep = |child: &mut Node| {
        let is_kept = child.tag != Some(MergeTag::Reset);
        apply_tags(child);
        is_kept
    };
    node.tag = None;
    match &mut node.value {
        Value::List(items) => items.retain_mut(keep),
        Value::Map(map) => map.retain(|_, child| keep(child)),
        Value::Null | Value::Scalar(_) => {}
    }
}
