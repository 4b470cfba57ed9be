//! Tests that a study says what its values stand for, and that its hardware flags combine with
//! `--set`.

use crate::test_dir::TestDir;

/// Returns a directory with `mine.toml`, a study of one cell of a short scenario with these keys.
fn study_of(name: &str, scenario_keys: &str) -> TestDir {
    let dir = TestDir::new(name);
    let scenario = format!(
        "title = 'Short'\nprofile = 'ssd_lan'\nduration = '2s'\n{scenario_keys}\n\
         [[workload]]\nkind = 'kv_write'\nclients = 1\ncount = 20\n"
    );
    let study = "title = 'Mine'\nscenario = 'short.toml'\nseeds = '0..1'\n\
                 [[param]]\nname = 'value'\nkeys = ['workload.0.value']\nvalues = ['1KB']\n\
                 [measures]\nlatency = 'write_p50'\n";
    dir.write_file("short.toml", &scenario).write_file("mine.toml", study);
    dir
}

#[test]
fn a_study_of_a_scaled_model_states_its_scale() {
    let keys = "scale = 20\n[full]\n'workload.0.count' = 40\n[cluster]\nnode = 'store'\nhosts = 3";
    let dir = study_of("study_scale", keys);
    for format in ["human", "csv"] {
        let output = dir.run_wavetank(&format!("study mine.toml --jobs 1 --format {format}"));
        output.assert_exit_and_phrases(0, &["scaled down 1:20"]);
    }
    assert_eq!(dir.run_json("study mine.toml --jobs 1 --format json")[0]["scale"], 20);
    let full = dir.run_wavetank("study mine.toml --jobs 1 --set scale=1");
    assert!(full.exit_code == 0 && !full.raw_text.contains("scaled"), "{}", full.raw_text);
}

#[test]
fn rtt_applies_to_a_scenario_that_loads_only_with_set() {
    let dir = study_of("study_rtt", "[cluster]\nnode = 'store'\nhosts = 0");
    dir.run_wavetank("study mine.toml --jobs 1 --rtt 20ms").assert_exit_and_phrases(65, &["hosts"]);
    let json =
        dir.run_json("study mine.toml --jobs 1 --format json --rtt 20ms --set cluster.hosts=3");
    let latency_ms = json[0]["cells"][0]["measures"]["latency"]["mean"].as_f64().unwrap();
    assert!(latency_ms > 20.0, "{latency_ms}");
}
