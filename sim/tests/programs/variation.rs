//! Tests that what differs between real hosts differs between seeds, and stays the same where it does
//! on Linux.

use std::collections::BTreeSet;

use crate::programs::clusters::{assert_output, write_cluster};

const SEEDS: usize = 24;
const SCENARIO: &str = r#"fault = [{ kind = 'crash', when = '1s', lasts = '10ms' }]
check.final_fault = 'none'
cluster.hosts = 1
cluster.config.init = 'cp /etc/machine-id first-id'
cluster.program = ['sh', '-c', """
mkdir -p d; touch d/b d/a d/c old; old=$(stat -c %i old); rm old; touch new
echo order= $(ls -U d); echo pid= $$; echo id= $(cat /etc/machine-id); echo init= $(cat first-id)
echo uptime= $(cut -d. -f1 /proc/uptime); echo reused= $((old == $(stat -c %i new))); sleep 99"""]"#;

#[test]
#[ignore = "slow tier"]
fn the_constants_of_a_host_come_from_the_seed() {
    let directory = write_cluster("variation", SCENARIO);
    let run = |seed| assert_output(&directory, &format!("run s.toml --seed {seed} --logs"), 0, &[]);
    let outputs: Vec<String> = (0..SEEDS).map(run).collect();
    // For each seed, the values before and after the restart.
    let values = |name: &str| -> Vec<[&str; 2]> {
        let mut all = Vec::new();
        for output in &outputs {
            let mut values =
                output.lines().filter_map(|line| Some(line.split_once(name)?.1.trim()));
            all.push([(); 2].map(|()| values.next().unwrap()));
        }
        all
    };
    let distinct = |name| values(name).iter().map(|[first, _]| *first).collect::<BTreeSet<_>>();
    let unchanged = |name| values(name).iter().filter(|[first, second]| first == second).count();

    assert!(distinct("order=").len() > 3);
    assert_eq!(unchanged("order="), SEEDS);
    assert_eq!(distinct(" id=").len(), SEEDS);
    assert_eq!(values(" id="), values("init="));
    assert!(distinct("pid=").len() > SEEDS / 2);
    assert!((1..SEEDS / 2).contains(&unchanged("pid=")));
    assert_eq!(distinct("reused="), ["0", "1"].into());
    let uptimes: BTreeSet<u64> = distinct("uptime=").iter().map(|it| it.parse().unwrap()).collect();
    assert!(uptimes.first() < Some(&10) && uptimes.last() > Some(&86_400), "{uptimes:?}");
}
