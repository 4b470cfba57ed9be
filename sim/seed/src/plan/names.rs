//! Host names in a plan.

/// Returns whether `name` is one of `n1` to `n<nodes>`.
pub(crate) fn is_node_name(name: &str, nodes: u64) -> bool {
    let number = name.strip_prefix('n').and_then(|n| n.parse::<u64>().ok());
    number.is_some_and(|n| n >= 1 && n <= nodes)
}
