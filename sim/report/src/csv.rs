//! The quoting of CSV fields.

/// Quotes a CSV field if necessary. Text that a spreadsheet would evaluate as a formula gets a
/// leading apostrophe; a signed number does not.
pub fn quote_csv_field(text: &str) -> String {
    let is_formula =
        text.starts_with(['=', '+', '-', '@', '\t', '\r']) && text.parse::<f64>().is_err();
    let text = if is_formula { format!("'{text}") } else { text.to_string() };
    if text.contains([',', '"', '\n', '\r']) {
        return format!("\"{}\"", text.replace('"', "\"\""));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::quote_csv_field;

    #[test]
    fn formulas_stay_text_and_numbers_stay_numbers() {
        assert_eq!(quote_csv_field("=1+1"), "'=1+1");
        assert_eq!(quote_csv_field("@SUM(A1,A2)"), "\"'@SUM(A1,A2)\"");
        assert_eq!(quote_csv_field("-5ms"), "'-5ms");
        assert_eq!(quote_csv_field("-1.5"), "-1.5");
        assert_eq!(quote_csv_field("a=b"), "a=b");
    }
}
