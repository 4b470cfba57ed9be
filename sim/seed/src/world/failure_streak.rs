//! Follows the consecutive failed starts of a program, across the ends of faults, to tell when its
//! crash loop began.

use crate::Time;

/// A program that stays up for this long has recovered, unless it always takes that long to fail.
const RECOVERED_UPTIME_NS: Time = 2_000_000_000;

/// Starts of a program that all failed.
#[derive(Clone, Debug)]
pub(crate) struct FailureStreak {
    pub began_at: Time,
    pub count: u32,
    pub first_text: String,
    pub last_text: String,
    /// The uptime after which the next start is not like the last.
    usual_uptime_ns: Time,
    /// When the program started again, unless that start has failed too.
    restarted_at: Option<Time>,
}

impl FailureStreak {
    /// Extends `streak` by a failure, or begins another.
    pub(crate) fn after_failure(
        streak: Option<FailureStreak>,
        now: Time,
        uptime_ns: Time,
        text: &str,
    ) -> FailureStreak {
        let streak = streak.filter(|it| uptime_ns < RECOVERED_UPTIME_NS.max(it.usual_uptime_ns));
        let (began_at, count, first_text) =
            streak.map_or((now, 0, text.into()), |it| (it.began_at, it.count, it.first_text));
        FailureStreak {
            began_at,
            count: count + 1,
            first_text,
            last_text: text.into(),
            usual_uptime_ns: uptime_ns + uptime_ns / 2,
            restarted_at: None,
        }
    }

    /// Returns `None` if the program had recovered, and something else has stopped it.
    pub(crate) fn after_start(self, now: Time) -> Option<FailureStreak> {
        self.is_ongoing(now).then_some(FailureStreak { restarted_at: Some(now), ..self })
    }

    /// Whether no start has outlasted the failed ones yet.
    pub fn is_ongoing(&self, now: Time) -> bool {
        self.restarted_at.is_none_or(|at| now - at <= self.usual_uptime_ns)
    }
}

#[test]
fn a_streak_ends_when_the_program_recovers() {
    const MS: Time = 1_000_000;
    let fail = |streak, at, uptime| FailureStreak::after_failure(streak, at * MS, uptime * MS, "");
    let twice = fail(fail(None, 10, 10).after_start(110 * MS), 120, 10);
    assert_eq!((twice.began_at, twice.count), (10 * MS, 2));
    let restarted = twice.after_start(320 * MS).unwrap();
    assert!(restarted.is_ongoing(330 * MS) && !restarted.is_ongoing(400 * MS));
    assert!(restarted.clone().after_start(900 * MS).is_none());
    assert_eq!(fail(Some(restarted), 9_320, 9_000).count, 1);
    let slow = fail(fail(None, 9_000, 9_000).after_start(9_100 * MS), 18_100, 9_000);
    assert_eq!(slow.count, 2);
}
