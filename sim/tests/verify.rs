//! `verify` has teeth: it finds each of four planted leaks in a node that is otherwise deterministic, and
//! finds nothing where there is nothing. The leaky node is an example program, so this is also a program of
//! one's own under the same command line.

use std::process::{Command, Output};

use crate::program::{example, root, wavetank};

fn leaky(arguments: &[&str]) -> Output {
    Command::new(example("leaky"))
        .args(["verify", "sim/examples/leaky.toml", "--seed", "3"])
        .args(arguments)
        .current_dir(root())
        .output()
        .expect("the example was built")
}

#[test]
fn a_deterministic_node_verifies() {
    let output = leaky(&[]);
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn every_leak_is_found() {
    for plant in ["leak_hashmap", "leak_address", "leak_static"] {
        let output = leaky(&["--plant", plant]);
        let text = String::from_utf8_lossy(&output.stdout);
        assert_eq!(output.status.code(), Some(4), "{plant}: {output:?}");
        assert!(text.contains("NOT DETERMINISTIC"), "{plant}: {text}");
    }
}

/// Leases end at a time of day, which a perturbed process has as it is; everything else is perturbed.
#[test]
fn a_node_that_records_the_time_of_day_verifies() {
    let output = wavetank(&["verify", "sim/tests/grid.toml", "--seed", "1"]);
    assert!(output.status.success(), "{output:?}");
}
