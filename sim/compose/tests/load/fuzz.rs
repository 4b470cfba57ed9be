//! No input makes the loader panic.

use proptest::prelude::*;
use proptest::sample::{Index, select};

use crate::load;

const SEEDS: &[&str] = &[
    include_str!("../fixtures/syntax/compose.yaml"),
    include_str!("../fixtures/variables/compose.yaml"),
    include_str!("../fixtures/merge/compose.override.yaml"),
];
const VALUES: &[&str] =
    &["", "[]", "{}", "[[]]", "[~]", "''", "-1", "4294967295", "!reset", "*defaults", "api", "é"];
const PUNCTUATION: &str = r#"([-aé1 \t\n\\'"${}\[\]():?+#=&*!|>%,`]|\$\{a|---|: ){0,16}"#;

proptest! {
    #[test]
    fn values_of_the_wrong_type(
        seed in select(SEEDS),
        edits in prop::collection::vec((any::<Index>(), select(VALUES)), 1..4),
    ) {
        let mut lines: Vec<_> = seed.lines().map(String::from).collect();
        for (index, value) in edits {
            let line = index.get_mut(&mut lines);
            if let Some(at) = line.find(": ").or(line.find("- ")) {
                line.replace_range(at + 2.., value);
            }
        }
        let mutated = lines.join("\n");
        let _ = load(&[("compose.yaml", seed), ("compose.override.yaml", &mutated)]);
    }

    #[test]
    fn arbitrary_punctuation(text in PUNCTUATION) {
        let _ = load(&[("compose.yaml", &text)]);
        let _ = load(&[(".env", &format!("a={text}"))]);
        for key in ["command", "volumes", "ports", "stop_grace_period"] {
            let _ = load(&[("compose.yaml", &format!("services: {{a: {{{key}: {text:?}}}}}"))]);
        }
    }

    #[test]
    fn escaped_values_are_preserved(text in PUNCTUATION) {
        let escaped = text.replace('$', "$$");
        let yaml = format!("services: {{a: {{image: a, environment: {{A: {escaped:?}}}}}}}");
        let project = load(&[("compose.yaml", &yaml)]).unwrap();
        prop_assert_eq!(&project.services[0].environment["A"], &Some(text));
    }
}
