//! Tests `copy_from`, with which a scenario reuses faults of another.

use std::fs;
use std::path::Path;

use crate::program::{assert_exits_with, run_scenario, run_wavetank, scratch_dir};

const HEAD: &str = "title = 'a'\nprofile = 'ssd_lan'\nduration = '1s'\ncluster.node = 'store'\n\
                    workload = [{ kind = 'kv_write', count = 20 }]\n";
const CRASH: &str = "[[fault]]\nkind = 'crash'\nwhen = '0ms..500ms'\nlasts = '100ms'\n";
const PAUSE: &str =
    "[[fault]]\nkind = 'pause'\nwhen = { event = 'candidate' }\nlasts = '1ms..9ms'\n";
const STOP: &str = "[[fault]]\nkind = 'stop'\nwhen = '0ms..900ms'\nlasts = '50ms'\n";

fn write_scenario(dir: &Path, name: &str, text: &str) -> String {
    let path = dir.join(format!("{name}.toml"));
    fs::write(&path, text).unwrap();
    path.display().to_string()
}

/// The keys and values of the faults that `show` prints.
fn shown_faults(arguments: &[&str]) -> Vec<String> {
    let output = run_wavetank(&[&["show"], arguments].concat());
    assert!(output.status.success(), "{output:?}");
    let text = String::from_utf8(output.stdout).unwrap();
    let lines = text.lines().filter(|line| line.trim_start().starts_with("fault."));
    lines.map(|line| line.split_whitespace().take(2).collect::<Vec<_>>().join("=")).collect()
}

#[test]
fn copies_are_the_same_as_faults_that_are_written_out() {
    let dir = scratch_dir("copied-faults");
    write_scenario(&dir, "source", &format!("{HEAD}{CRASH}{PAUSE}{STOP}"));
    let copy = "[[fault]]\ncopy_from = 'source'\npositions = ['1..2', 0]\n";
    let copied = write_scenario(&dir, "copied", &format!("{HEAD}{STOP}{copy}{PAUSE}"));
    let plain = write_scenario(&dir, "plain", &format!("{HEAD}{STOP}{PAUSE}{STOP}{CRASH}{PAUSE}"));
    assert_eq!(shown_faults(&[&copied]), shown_faults(&[&plain]));
    let digest = |path| run_scenario(&format!("{path} --seed 3"))["digest"].clone();
    assert_eq!(digest(&copied), digest(&plain));

    // `like` and `--set` address the copies one by one.
    let variant = "title = 'b'\nlike = 'copied'\nfault = [{}, {}, { lasts = '7ms' }]\n\
                   [[extra_fault]]\ncopy_from = 'swarm'\npositions = 17\n";
    let variant = write_scenario(&dir, "variant", variant);
    let shown = shown_faults(&[&variant, "--set", "fault.3.lasts=8ms"]);
    for expected in
        ["fault.2.kind=stop", "fault.2.lasts=7ms", "fault.3.lasts=8ms", "fault.5.kind=disk_slow"]
    {
        assert!(shown.iter().any(|line| line == expected), "{expected}: {shown:?}");
    }
}

#[test]
fn invalid_copies_are_rejected_with_their_location() {
    let dir = scratch_dir("copied-faults-invalid");
    write_scenario(&dir, "two", &format!("{HEAD}{CRASH}{STOP}"));
    write_scenario(&dir, "none", HEAD);
    write_scenario(&dir, "variant", "title = 'b'\nlike = 'two'\n");
    write_scenario(&dir, "cycle", &format!("{HEAD}[[fault]]\ncopy_from = 'mine'\npositions = 0\n"));
    for (source, rest, expected) in [
        ("'swram'", "positions = 0", ":7:13: fault.0.copy_from: unknown scenario `swram`; did you"),
        ("['two']", "positions = 0", ":7:13: fault.0.copy_from: expected one scenario"),
        ("'none'", "positions = 0", "`none` has no faults"),
        ("'variant'", "positions = 0", "`variant` inherits or copies faults"),
        ("'cycle'", "positions = 0", "`cycle` inherits or copies faults"),
        ("'two'", "positions = '0..2'", ":8:13: fault.0.positions: `0..2` is not a position or"),
        ("'two'", "positions = '1..0'", "within 0..1, the faults of `two`"),
        ("'two'", "positions = -1", "`-1` is not a position"),
        ("'two'", "", ":6:1: fault.0.positions: `copy_from` needs the faults to copy"),
        ("'two'", "positions = 0\nlasts = '1s'", ":9:9: fault.0.lasts: the only key allowed"),
    ] {
        let text = format!("{HEAD}[[fault]]\ncopy_from = {source}\n{rest}\n");
        assert_exits_with(&["show", &write_scenario(&dir, "mine", &text)], 65, expected);
    }
}
