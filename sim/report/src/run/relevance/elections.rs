//! Selects the elections of a failure's timeline. They share no term with most violations, but say which
//! host was in charge.

use seed::Time;
use seed::outcome::RunTraceLine;

/// Returns at most `count` elections: the one whose winner led at `since`, and then the latest.
pub(super) fn select(past: &[RunTraceLine], since: Time, count: usize) -> Vec<usize> {
    let named = |word| Vec::from_iter((0..past.len()).filter(|index| past[*index].word == word));
    let mut all = named("leader_elected");
    if all.is_empty() {
        all = named("leader_guessed");
    }
    let first = all.partition_point(|index| past[*index].at <= since).saturating_sub(1);
    let mut selected = all.split_off(first);
    if selected.len() > count {
        selected.drain(count.min(1)..=selected.len() - count.max(1));
    }
    selected
}

#[test]
fn the_leader_at_the_start_and_the_latest_ones_are_selected() {
    let line = |word, at| RunTraceLine {
        at,
        host: "n1".into(),
        source: "program",
        word,
        text: String::new(),
        weight: host::EventWeight::Story,
        marks: Vec::new(),
    };
    let mut past: Vec<_> = (0..6).map(|at| line("leader_guessed", 10 * at)).collect();
    assert_eq!(select(&past, 15, 3), [1, 4, 5]);
    assert_eq!(select(&past, 45, 3), [4, 5]);
    assert_eq!(select(&past, 15, 1), [1]);
    past.push(line("leader_elected", 60));
    assert_eq!(select(&past, 15, 3), [6]);
}
