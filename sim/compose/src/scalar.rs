//! Numbers, booleans and durations, as Go reads and prints them.

use std::time::Duration;

use crate::error::Result;
use crate::node::{Node, Value};

/// Resolves an unquoted scalar. Compose parses and prints it, so `1.10` reaches a program as `1.1`.
/// Timestamps stay as written.
pub(crate) fn resolve_plain(text: &str) -> Value {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "True" | "TRUE" | "False" | "FALSE" => Value::Scalar(text.to_lowercase()),
        _ => Value::Scalar(reprint_number(text).unwrap_or_else(|| text.to_owned())),
    }
}

fn reprint_number(text: &str) -> Option<String> {
    if !text.starts_with(|it: char| it.is_ascii_digit() || "+-.".contains(it)) {
        return None;
    }
    let text = text.replace('_', "").to_lowercase();
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(&text);
    let prefixes = [("0x", 16), ("0o", 8), ("0b", 2), ("0", 8), ("", 10)];
    let (digits, radix) = prefixes
        .iter()
        .find_map(|(prefix, radix)| Some((unsigned.strip_prefix(prefix)?, *radix)))?;
    if let Ok(magnitude) = u64::from_str_radix(digits, radix)
        && !digits.starts_with('+')
    {
        return Some(format!("{}{magnitude}", if text.starts_with('-') { "-" } else { "" }));
    }
    let float = text.parse::<f64>().ok()?;
    let scientific = format!("{float:e}");
    let (mantissa, exponent) = scientific.split_once('e')?;
    Some(match exponent.parse::<i32>().ok()? {
        -4..6 => float.to_string(),
        exponent => format!("{mantissa}e{exponent:+03}"),
    })
}

pub(crate) fn boolean(node: &Node) -> Result<bool> {
    match node.text()?.to_lowercase().as_str() {
        "true" | "yes" | "y" | "on" => Ok(true),
        "false" | "no" | "n" | "off" => Ok(false),
        other => Err(node.error(format!("expected `true` or `false`, not `{other}`"))),
    }
}

pub(crate) fn count(node: &Node) -> Result<u32> {
    let text = node.text()?;
    text.parse().map_err(|_| node.error(format!("expected a non-negative integer, not `{text}`")))
}

pub(crate) fn size_bytes(node: &Node) -> Result<u64> {
    let text = node.text()?;
    parse_size(text)
        .ok_or_else(|| node.error(format!("expected a size such as `64m`, not `{text}`")))
}

/// Every unit is binary: `1k`, `1kb` and `1KiB` are 1024 bytes.
pub(crate) fn parse_size(text: &str) -> Option<u64> {
    let text = text.to_lowercase();
    let text = text.strip_suffix("ib").or(text.strip_suffix('b')).unwrap_or(&text);
    let exponent = ['k', 'm', 'g', 't', 'p'].iter().position(|unit| text.ends_with(*unit));
    let number = &text[..text.len() - usize::from(exponent.is_some())];
    let number: f64 = number.trim_end().parse().ok().filter(|it| *it >= 0.0)?;
    Some((number * 1024_f64.powi(exponent.map_or(0, |it| it as i32 + 1))) as u64)
}

/// Permissions. A quoted value is octal, as is an unquoted one with a leading zero.
pub(crate) fn mode(node: &Node) -> Result<u32> {
    let text = node.text()?;
    u32::from_str_radix(text, if node.is_number { 10 } else { 8 })
        .map(|mode| mode & 0o7777)
        .map_err(|_| node.error(format!("expected a mode such as `0440`, not `{text}`")))
}

pub(crate) fn duration(node: &Node) -> Result<Duration> {
    let text = node.text()?;
    parse_duration(text)
        .ok_or_else(|| node.error(format!("expected a duration such as `1m30s`, not `{text}`")))
}

fn parse_duration(mut text: &str) -> Option<Duration> {
    if text == "0" {
        return Some(Duration::ZERO);
    }
    let is_numeric = |it: char| it.is_ascii_digit() || it == '.';
    let mut nanoseconds = 0.0;
    loop {
        let (number, rest) = text.split_at(text.find(|it| !is_numeric(it))?);
        let (unit, rest) = rest.split_at(rest.find(is_numeric).unwrap_or(rest.len()));
        let scale = match unit {
            "ns" => 1.0,
            "us" | "µs" => 1e3,
            "ms" => 1e6,
            "s" => 1e9,
            "m" => 60e9,
            "h" => 3600e9,
            "d" => 86_400e9,
            "w" => 604_800e9,
            _ => return None,
        };
        nanoseconds += (number.parse::<f64>().ok()? * scale).round();
        if rest.is_empty() {
            return (nanoseconds < i64::MAX as f64)
                .then(|| Duration::from_nanos(nanoseconds as u64));
        }
        text = rest;
    }
}
