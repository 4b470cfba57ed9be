//! `std::process::exit` in node code.

use std::process::Command;

use host::Host;

use super::{idle_scenario_text, registry_with_node, run_scenario_text};

/// Makes the test act as its own child process, and says which kind of task exits.
const EXITING_TASK_VARIABLE: &str = "SEED_TEST_EXITING_TASK";

#[test]
fn exit_with_code_0_fails_the_test_binary() {
    if let Ok(task) = std::env::var(EXITING_TASK_VARIABLE) {
        let is_spawned = task == "madsim";
        let node = move |host: Host, _| async move {
            let work = async move {
                if host.name() == "n2" {
                    std::process::exit(0);
                }
                Ok(())
            };
            if is_spawned { madsim::task::spawn(work).await? } else { work.await }
        };
        run_scenario_text(registry_with_node(node), &idle_scenario_text("1s", 3), 7);
        return;
    }
    for task in ["host", "madsim"] {
        let output = Command::new("sh")
            .args(["-c", "ulimit -c 0; exec \"$0\" exit_with_code_0_fails_the_test_binary"])
            .arg(std::env::current_exe().unwrap())
            .env(EXITING_TASK_VARIABLE, task)
            .output()
            .unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success(), "{task}");
        assert!(stderr.contains("seed 7: n2 called `std::process::exit`"), "{task}: {stderr}");
    }
}
