//! Generates random histories from a sequential specification, and checks them by brute force. Each
//! operation takes effect at a random point between its call and its return, so a history is valid
//! unless `inject_anomalies` is set. In that case some operations see a stale state or are lost.

use std::collections::BTreeMap;

/// The state of an object.
pub type State = BTreeMap<u64, Vec<u64>>;

/// A request: the function, its value as EDN, and the numbers in that value.
#[derive(Clone)]
pub struct Ask(pub &'static str, pub String, pub Vec<u64>);

/// A sequential specification. `generate` creates a request from a unique number. `apply` returns
/// the response, or `None` if the operation fails.
#[derive(Clone, Copy)]
pub struct Object {
    pub draw: fn(&mut Dice, u64) -> Ask,
    pub apply: fn(&mut State, &Ask) -> Option<String>,
}

/// A linear congruential generator.
pub struct Dice(pub u64);

impl Dice {
    pub fn below(&mut self, n: u64) -> u64 {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % n
    }
}

/// An operation that did not fail, with its response and return position if it completed.
pub struct Done {
    ask: Ask,
    call: usize,
    answer: Option<(String, usize)>,
}

/// Generates `count` operations by `processes` processes. Returns the log text and the operations.
pub fn history(
    object: Object,
    seed: u64,
    (count, processes): (u64, u64),
    lies: bool,
) -> (String, Vec<Done>) {
    let mut dice = Dice(seed);
    let mut text = String::new();
    let mut done = Vec::new();
    let mut states = vec![State::new()];
    let mut open: BTreeMap<u64, (Ask, usize, Option<Option<String>>)> = BTreeMap::new();
    let mut asked = 0;
    while asked < count || !open.is_empty() {
        let process = dice.below(processes);
        let now = text.len();
        let mut write =
            |kind: &str, f: &str, value: &str| text += &format!("{process} :{kind} :{f} {value}\n");
        match open.remove(&process) {
            None if asked == count => {}
            None => {
                asked += 1;
                let ask = (object.draw)(&mut dice, asked);
                write("invoke", ask.0, &ask.1);
                open.insert(process, (ask, now, None));
            }
            Some((ask, call, _)) if dice.below(count.min(100) * 3) == 0 => {
                write("info", ask.0, "nil");
                done.push(Done { ask, call, answer: None });
            }
            Some((ask, call, None)) => {
                if lies {
                    let from = if dice.below(3) == 0 { dice.below(states.len() as u64) } else { 0 };
                    states.push(states[states.len() - 1 - from as usize].clone());
                }
                let answer = (object.apply)(states.last_mut().unwrap(), &ask);
                open.insert(process, (ask, call, Some(answer)));
            }
            Some((ask, _, Some(None))) => write("fail", ask.0, "nil"),
            Some((ask, call, Some(Some(answer)))) => {
                write("ok", ask.0, &answer);
                done.push(Done { ask, call, answer: Some((answer, now)) });
            }
        }
    }
    (text, done)
}

/// Whether some order produces all the responses. If `timed`, it must also respect real time.
pub fn explained(object: Object, state: &State, left: &[&Done], timed: bool) -> bool {
    let first = left.iter().filter_map(|op| op.answer.as_ref().map(|(_, ret)| *ret)).min();
    let Some(first) = first else { return true };
    (0..left.len()).filter(|i| !timed || left[*i].call < first).any(|i| {
        let mut state = state.clone();
        let mut rest = left.to_vec();
        let op = rest.remove(i);
        let answer = (object.apply)(&mut state, &op.ask);
        let fits = op.answer.as_ref().is_none_or(|(given, _)| Some(given) == answer.as_ref());
        fits && explained(object, &state, &rest, timed)
    })
}

/// Formats a list as EDN.
pub fn listed<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    format!("[{}]", items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(" "))
}

/// The last value of a key, or nil.
pub fn last(state: &State, key: u64) -> String {
    state.get(&key).and_then(|values| values.last()).map_or("nil".to_string(), u64::to_string)
}
