//! Host names and counts in a plan.

use util::{Invalid, invalid};

/// Returns whether `name` is one of `n1` to `n<nodes>`.
pub(crate) fn is_node_name(name: &str, nodes: u64) -> bool {
    let number = name.strip_prefix('n').and_then(|n| n.parse::<u64>().ok());
    number.is_some_and(|n| n >= 1 && n <= nodes)
}

/// Returns 0 for `c1`, 1 for `c2`, and so on.
pub(crate) fn client_index(name: &str) -> Option<usize> {
    let digits = name.strip_prefix('c').filter(|it| !it.starts_with(['0', '+']))?;
    digits.parse::<usize>().ok()?.checked_sub(1)
}

/// Like [`is_node_name`], and accepts any client. Clients are checked once the workloads are known.
pub(crate) fn is_host_name(name: &str, nodes: u64) -> bool {
    is_node_name(name, nodes) || client_index(name).is_some()
}

/// Parses a count, or a range of counts, within `low..=high`.
pub(super) fn parse_count_range(text: &str, low: u64, high: u64) -> Result<(u64, u64), Invalid> {
    let parse_count = |s: &str| {
        let n: u64 =
            s.trim().parse().map_err(|_| invalid!("`{}` is not a whole number", s.trim()))?;
        if n < low || n > high {
            return Err(invalid!("`{}` is out of range; allowed: {low} to {high}", s.trim()));
        }
        Ok(n)
    };
    let (a, b) = match text.split_once("..") {
        Some((a, b)) => (parse_count(a)?, parse_count(b)?),
        None => (parse_count(text)?, parse_count(text)?),
    };
    if a > b {
        Err(invalid!("range `{text}` starts after it ends; write LOW..HIGH"))
    } else {
        Ok((a, b))
    }
}
