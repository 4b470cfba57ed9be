//! Tables as CSV, for spreadsheets.

/// Renders `rows`, which all have the same length.
pub fn to_csv(rows: &[Vec<String>]) -> String {
    let mut writer = csv::Writer::from_writer(Vec::new());
    for row in rows {
        writer.write_record(row.iter().map(|field| as_text(field))).expect("the rows are alike");
    }
    let bytes = writer.into_inner().expect("a vector takes any write");
    String::from_utf8(bytes).expect("the fields are text")
}

/// Text that a spreadsheet would evaluate as a formula gets a leading apostrophe; a signed number does not.
fn as_text(field: &str) -> String {
    let is_formula =
        field.starts_with(['=', '+', '-', '@', '\t', '\r']) && field.parse::<f64>().is_err();
    if is_formula { format!("'{field}") } else { field.to_string() }
}

#[cfg(test)]
mod tests {
    use super::to_csv;

    #[test]
    fn formulas_stay_text_and_numbers_stay_numbers() {
        let row = ["=1+1", "@SUM(A1,A2)", "-5ms", "-1.5", "a=b"].map(String::from).to_vec();
        assert_eq!(to_csv(&[row]), "'=1+1,\"'@SUM(A1,A2)\",'-5ms,-1.5,a=b\n");
    }
}
