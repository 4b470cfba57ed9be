//! Random histories of an object that is specified by one function, and their verdict by trying every order.
//! Each operation takes effect at a drawn moment between its call and its return, so a history is good unless
//! it is told to lie: then some operations are answered from an earlier state, or leave no trace.

use std::collections::BTreeMap;

/// What an object holds.
pub type State = BTreeMap<u64, Vec<u64>>;

/// What is asked: the function, the value as EDN, and the numbers in that.
#[derive(Clone)]
pub struct Ask(pub &'static str, pub String, pub Vec<u64>);

/// How operations are drawn, given a number that is used once, and what they answer; `None`: it fails.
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

/// An operation that did not fail, with its answer and return if it had them.
pub struct Done {
    ask: Ask,
    call: usize,
    answer: Option<(String, usize)>,
}

/// A log of so many operations of some processes, and those operations.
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

/// Whether some order explains all answers, with or without regard to real time.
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

/// A list as EDN.
pub fn listed<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    format!("[{}]", items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(" "))
}

/// The last value of a key, or nil.
pub fn last(state: &State, key: u64) -> String {
    state.get(&key).and_then(|values| values.last()).map_or("nil".to_string(), u64::to_string)
}
