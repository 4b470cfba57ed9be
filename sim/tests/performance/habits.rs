//! The wake-ups of ordinary programs do not always follow their causes. These must not mislead.

use crate::test_dir::TestDir;

/// The largest share of a typical write, as `--why` prints it. It must be more than half.
fn largest_share(server: &str) -> String {
    let scenario = format!(
        "title = 't'\nprofile = 'ssd_lan'\nboot = '200ms'\n[cluster]\nhosts = 1\n\
         program = 'python3 -S {{here}}/habits.py {server}'\n[[workload]]\nkind = 'program'\n\
         run = 'python3 -S {{here}}/habits.py client'\ncount = 1\n\
         [check]\nalways = ['command_succeeds']\nfinal_fault = 'none'\n"
    );
    let dir = TestDir::new(&format!("habit_{server}"));
    dir.write_file("habits.py", include_str!("habits.py")).write_file("s.toml", &scenario);
    let text = dir.run_wavetank("run s.toml --why").raw_text;
    assert!(!text.contains("command p50"), "{text}");
    let mut lines = text.lines().skip_while(|line| !line.starts_with("  write p50"));
    let (percent, share) = lines.nth(1).and_then(|line| line.split_once("%  ")).expect(&text);
    assert!(percent.trim().parse::<u8>().unwrap() > 50, "{text}");
    share.into()
}

#[test]
fn timer_of_an_event_loop_is_not_blamed_on_the_requests_that_interrupt_it() {
    assert_eq!(
        largest_share("event_loop").split_once(" in ").unwrap().0,
        "a timer on n1 (`python3`"
    );
}

#[test]
fn requests_in_a_socket_are_queued_for_its_reader() {
    let share = largest_share("overloaded");
    assert!(share.starts_with("queued for `python3` on n1, behind a timer on n1"), "{share}");
}

#[test]
fn polling_is_followed_to_the_work_that_it_waits_for() {
    assert_eq!(largest_share("polling"), "fsync of data/log on n1, 5 in a row");
}

#[test]
fn busy_loop_on_the_clock_is_computing() {
    assert_eq!(largest_share("spinning"), "computing on n1 (`python3` in a busy loop)");
}

#[test]
fn files_in_many_directories_make_one_share() {
    assert_eq!(largest_share("directory_per_user"), "fsync of data/* on n1");
}
