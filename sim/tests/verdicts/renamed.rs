//! A renamed scenario does not silently lose its saved plans.

use std::fs;

use crate::programs::clusters::assert_output;

#[test]
fn a_sweep_names_the_plans_of_an_earlier_name() {
    // Inside this repository, the plans would be its own.
    let directory = std::env::temp_dir().join(format!("wavetank-renamed-{}", std::process::id()));
    fs::create_dir_all(directory.join("faults/plans")).unwrap();
    let scenario = "title = 'A test'\nprofile = 'ssd_lan'\nduration = '1s'
        cluster = { node = 'store', hosts = 1 }
        workload = [{ kind = 'kv_write', count = 20 }]
        check.bounds = ['write_p50 <= 1us']";
    fs::write(directory.join("old.toml"), scenario).unwrap();
    assert_output(&directory, "run old.toml --keep-plan faults/plans/old-bounds-0.toml", 2, &[]);
    fs::rename(directory.join("old.toml"), directory.join("new.toml")).unwrap();
    assert_output(&directory, "sweep new.toml --seeds 0..1 --out out", 2, &["was called `old`"]);
    fs::remove_dir_all(directory).unwrap();
}
