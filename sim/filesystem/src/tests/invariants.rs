//! Each bug that is injected into the model violates an invariant at the next power loss.

use std::panic::catch_unwind;

use util::invariants::{SelfCheck, take_violation};

use super::{rng, run_script};
use crate::PersistenceModel;

const SCRIPT: &str = "create a; write a 0 100; fsync a; create b; write b 0 9; fsync b; rename b c; \
    create d; write d 0 9; remove d; fsync /; write a 100 9000";

/// Returns the first violation in some power losses after [`SCRIPT`].
fn violation(model: PersistenceModel, injected_bug: Option<&'static str>) -> Option<String> {
    let lose_power = || {
        let files = run_script(model, "", SCRIPT);
        for seed in 0..100 {
            files.after_power_loss(&files.persistence().unwrap().sample_loss(&mut rng(seed)));
        }
    };
    let result = SelfCheck { is_thorough: true, injected_bug }.apply(|| catch_unwind(lose_power));
    let violation = take_violation();
    assert_eq!(result.is_err(), violation.is_some());
    violation
}

#[test]
fn each_injected_model_bug_violates_its_invariant() {
    for model in PersistenceModel::ALL {
        assert_eq!(violation(model, None), None);
        for (bug, symptom) in [
            ("fsync_skips_last_write", "durable bytes"),
            ("tear_zeroes_its_whole_page", "has changed some of the 100 durable bytes"),
            ("rename_keeps_old_link", "counts a link"),
            ("delete_keeps_blocks", "the files occupy"),
        ] {
            let text =
                violation(model, Some(bug)).unwrap_or_else(|| panic!("{bug} under {model:?}"));
            assert!(text.contains(symptom), "{bug} under {model:?}: {text}");
        }
    }
}
