//! A renamed scenario does not silently lose its saved plans.

use std::fs;

use crate::programs::clusters::assert_output;

#[test]
fn a_sweep_does_not_pass_without_the_plans_of_an_earlier_name() {
    // Inside this repository, the plans would be its own.
    let directory = std::env::temp_dir().join(format!("wavetank-renamed-{}", std::process::id()));
    for name in ["faults/plans", "nested"] {
        fs::create_dir_all(directory.join(name)).unwrap();
    }
    let write = |name: &str, text: &str| fs::write(directory.join(name), text).unwrap();
    let sweep = |name: &str, code, phrases: &[&str]| {
        _ = fs::remove_dir_all(directory.join("out"));
        let line = format!("sweep {name}.toml --seeds 0..1 --out out");
        assert_output(&directory, &line, code, phrases);
    };
    let scenario = "title = 'A test'\nprofile = 'ssd_lan'\nduration = '1s'
        cluster = { node = 'store', hosts = 1 }
        workload = [{ kind = 'kv_write', count = 20 }]
        check.bounds = ['write_p50 <= 1s']";
    write("nested/old.toml", scenario);
    let plan = "faults/plans/old-bounds-0.toml";
    let slow = "--set profile.disk_operation.value=5ms check.bounds=write_p50<=1ms";
    assert_output(&directory, &format!("run nested/old.toml {slow} --keep-plan {plan}"), 2, &[]);

    // A copy is no rename.
    write("new.toml", scenario);
    sweep("new", 0, &[]);
    fs::remove_file(directory.join("nested/old.toml")).unwrap();
    sweep("new", 6, &["was called `old`"]);
    write("new.toml", &scenario.replace("count = 20", "count = 21"));
    sweep("new", 6, &["was called `old`"]);

    // The plan is not for this node.
    let other =
        "title = 'A test'\nprofile = 'ssd_lan'\ncluster = { hosts = 1, program = 'sleep 99' }
        workload = [{ kind = 'program', run = 'true', count = 1 }]
        check.always = ['command_succeeds']";
    write("other.toml", other);
    sweep("other", 0, &[]);

    let text = fs::read_to_string(directory.join(plan)).unwrap();
    write(plan, &text.replace("scenario = \"old\"", "scenario = \"new\""));
    sweep("new", 2, &["1 saved plan failed"]);
    fs::remove_dir_all(directory).unwrap();
}
