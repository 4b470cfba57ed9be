//! Tests faults that target clients.

use std::fs;
use std::path::PathBuf;

use super::clusters::{assert_output, times_of, wavetank_in, write_cluster};

fn write_clients(name: &str, fault: &str, script: &str) -> PathBuf {
    let directory = write_cluster(
        name,
        &format!(
            "fault = [{{ {fault} }}]\ncluster = {{ program = 'sleep 9999', hosts = 3 }}\n\
         [[workload]]\nkind = 'program'\nrun = 'sh client.sh'\nclients = 2\ncount = 1\n\
         env = 'ME={{host}}'\nfiles = 'start:/data/runs'"
        ),
    );
    fs::write(directory.join("client.sh"), script).unwrap();
    fs::write(directory.join("start"), "runs").unwrap();
    directory
}

const COUNTER: &str = "printf +$WAVETANK_RUN >> runs; sync; sleep 2; echo $ME has $(cat runs) .";

#[test]
fn a_client_restarts_on_its_disk() {
    for kind in ["crash", "stop", "power_loss"] {
        let directory = write_clients(
            "client_restart",
            &format!("kind = '{kind}', on = 'c1', when = '1s', lasts = '1s'"),
            COUNTER,
        );
        assert_output(
            &directory,
            "run s.toml --logs --keep-plan plan.toml",
            0,
            &["c1 has runs+0+1 .", "c2 has runs+0 ."],
        );
        assert_output(&directory, "run s.toml --logs --plan plan.toml", 0, &["c1 has runs+0+1 ."]);
    }
}

#[test]
#[ignore = "slow tier"]
fn any_fault_on_a_client_is_healed() {
    for fault in faults::words() {
        let directory = write_clients(
            "client_any_fault",
            &format!("kind = '{}', on = 'c1', when = '0s'", fault.word),
            COUNTER,
        );
        let (code, output) =
            wavetank_in(&directory, "run s.toml --set duration=3s check.service_recovers=true");
        assert!(code == 0 && output.contains("2 new clients served"), "{}: {output}", fault.word);
    }
}

#[test]
fn released_selectors_never_choose_a_client() {
    let directory =
        write_clients("client_selectors", "kind = 'crash', on = 'each', when = '1s'", COUNTER);
    let trace = assert_output(&directory, "run s.toml --trace full", 0, &[]);
    assert_eq!(times_of(&trace, "has runs+0 .").len(), 2);
    assert_output(&directory, "show s.toml --set fault.0.on=c3", 65, &["the clients are c1 to c2"]);
    assert_output(&directory, "show swarm --set fault.0.on=c1", 65, &["faults cannot target it"]);
}

/// c2 takes the lock when the lease of c1 has expired.
#[test]
fn a_paused_lock_holder_is_a_violation_and_a_killed_one_is_not() {
    let script = r#"log() { for type in invoke ok; do echo "{\"type\": \"$type\", \"process\": 0, \"f\": \"$1\"}"; done; }
        [ $WAVETANK_RUN = 0 ] || exit 0
        [ $ME = c1 ] || sleep 2
        log acquire; echo has the lock; sleep 1; log release"#;
    for (kind, code) in [("pause", 1), ("crash", 0), ("stop", 0), ("power_loss", 0)] {
        let fault = format!(
            "kind = '{kind}', on = 'there', when = {{ printed = 'has the lock', on = 'c1' }}, lasts = '4s'"
        );
        assert_output(
            &write_clients("client_lock", &fault, script),
            "run s.toml",
            code,
            &["linearizable"],
        );
    }
}
