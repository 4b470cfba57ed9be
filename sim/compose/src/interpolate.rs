//! Substitutes `$NAME` and `${NAME}`, with the operators `-`, `+`, `?` and their `:` forms.

use crate::diagnostics::Diagnostics;
use crate::error::Error;
use crate::limits::MAX_DEPTH;
use crate::node::{Node, Value, Variables};

/// Interpolates the values of a tree, and gives each node its key path for later messages.
pub(crate) fn interpolate_tree(
    node: &mut Node,
    diagnostics: &mut Diagnostics,
) -> Result<(), Error> {
    diagnostics.budget.charge(node.key_path.len()).map_err(|cause| node.error(cause))?;
    match &mut node.value {
        Value::Null => {}
        Value::Scalar(text) => {
            let count_before = diagnostics.variables.value_count;
            match interpolate(text, &[&node.file.variables], diagnostics) {
                Ok(result) => *text = result,
                Err(cause) => diagnostics.error(node.error(cause)),
            }
            node.is_interpolated = diagnostics.variables.value_count > count_before;
        }
        Value::List(items) => {
            for item in items {
                item.key_path = node.key_path.clone();
                interpolate_tree(item, diagnostics)?;
            }
        }
        Value::Map(map) => {
            for (key, value) in map {
                value.key_path = format!("{}.{key}", node.key_path).trim_start_matches('.').into();
                interpolate_tree(value, diagnostics)?;
            }
        }
    }
    Ok(())
}

/// Interpolates a string. The first of `scopes` that has a variable provides its value.
pub(crate) fn interpolate(
    text: &str,
    scopes: &[&Variables],
    diagnostics: &mut Diagnostics,
) -> Result<String, String> {
    if text.contains('\0') {
        return Err("the value contains a NUL byte; remove it".into());
    }
    Interpolator { scopes, diagnostics }.expand(text, 0)
}

struct Interpolator<'a> {
    scopes: &'a [&'a Variables],
    diagnostics: &'a mut Diagnostics,
}

impl Interpolator<'_> {
    fn expand(&mut self, mut text: &str, depth: usize) -> Result<String, String> {
        if depth > MAX_DEPTH {
            return Err(format!("variables are nested over {MAX_DEPTH} levels deep; flatten them"));
        }
        let mut output = String::new();
        while let Some((literal, rest)) = text.split_once('$') {
            let (value, rest) = if rest.starts_with('{') {
                let end = closing_brace(rest)
                    .ok_or("`${` is not closed; write `$$` for a literal `$`")?;
                (self.evaluate(&rest[1..end], depth)?, &rest[end + 1..])
            } else {
                match split_name(rest) {
                    ("", _) => ("$".to_owned(), rest.strip_prefix('$').unwrap_or(rest)),
                    (name, rest) => (self.evaluate(name, depth)?, rest),
                }
            };
            self.diagnostics.budget.charge(value.len())?;
            output.extend([literal, &value]);
            text = rest;
        }
        Ok(output + text)
    }

    fn evaluate(&mut self, expression: &str, depth: usize) -> Result<String, String> {
        let invalid = || format!("`${{{expression}}}` is invalid; write `$$` for a literal `$`");
        let (name, mut operation) = split_name(expression);
        if name.is_empty() {
            return Err(invalid());
        }
        let mut value = self.diagnostics.variables.look_up(name, self.scopes);
        if operation.is_empty() {
            if value.is_none() {
                self.diagnostics.note(format!("the variable {name} is not set, so it is empty"));
            }
            return Ok(value.cloned().unwrap_or_default());
        }
        if let Some(rest) = operation.strip_prefix(':') {
            operation = rest;
            value = value.filter(|value| !value.is_empty());
        }
        let (operator, argument) = operation.split_at_checked(1).ok_or_else(invalid)?;
        match (operator, value) {
            ("-" | "?", Some(value)) => Ok(value.clone()),
            ("-", None) | ("+", Some(_)) => self.expand(argument, depth + 1),
            ("+", None) => Ok(String::new()),
            ("?", None) => {
                let reason = self.expand(argument, depth + 1)?;
                let separator = if reason.is_empty() { "" } else { ": " };
                Err(format!("set {name} in the environment or in .env{separator}{reason}"))
            }
            _ => Err(invalid()),
        }
    }
}

fn split_name(text: &str) -> (&str, &str) {
    if text.starts_with(|it: char| it.is_ascii_digit()) {
        return ("", text);
    }
    text.split_at(
        text.find(|it: char| !it.is_ascii_alphanumeric() && it != '_').unwrap_or(text.len()),
    )
}

/// The position of the brace that matches the one at the start, or else of the last one.
fn closing_brace(text: &str) -> Option<usize> {
    let mut open = 0;
    let matching = text.bytes().position(|byte| {
        open += i32::from(byte == b'{') - i32::from(byte == b'}');
        open == 0
    });
    matching.or_else(|| text.rfind('}'))
}
