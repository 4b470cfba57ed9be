//! Tests of TOML flattening: source locations, errors and limits.

use super::*;
use proptest::prelude::*;

#[test]
fn keys_are_flattened_with_locations() {
    let doc =
        TomlDoc::parse("a.toml", "x = 1\n[b]\ny = [\"p\", \"q\"]\n[[f]]\nk = \"v\"\n", "").unwrap();
    assert_eq!(doc.get("x").unwrap().place, "a.toml:1:5");
    assert_eq!(doc.get("b.y").unwrap().value, RawValue::Many(vec!["p".into(), "q".into()]));
    assert_eq!(doc.count_tables("f"), 1);
    assert_eq!(doc.get("f.0.k").unwrap().value, RawValue::One("v".into()));
}

#[test]
fn a_column_counts_characters() {
    let doc = TomlDoc::parse("a.toml", "# é\nt = { a = \"é水\", b = 1 }\n", "").unwrap();
    assert_eq!(doc.get("t.b").unwrap().place, "a.toml:2:21");
}

#[test]
fn syntax_error_has_line_and_column() {
    let problems = TomlDoc::parse("a.toml", "x = 1\ny = = 2\n", "").unwrap_err();
    assert!(problems[0].place.starts_with("a.toml:2:"), "{}", problems[0]);
}

#[test]
fn deep_and_large_files_are_rejected() {
    let deep = format!("x = {}{}", "[".repeat(5000), "]".repeat(5000));
    assert!(TomlDoc::parse("a.toml", &deep, "").unwrap_err()[0].text.contains("nested"));
    let large = "#".repeat(FILE_MAX + 1);
    assert!(TomlDoc::parse("a.toml", &large, "").unwrap_err()[0].text.contains("bytes"));
}

proptest! {
    #[test]
    fn parsing_never_panics(text in ".{0,200}") {
        let _ = TomlDoc::parse("a.toml", &text, "");
    }
}
