//! Generates random histories from a sequential specification, and checks them by brute force. Each
//! operation takes effect at a random point between its call and its return, so a history is valid
//! unless `inject_anomalies` is set. In that case some operations see a stale state or are lost.

use std::collections::BTreeMap;

/// The state of an object.
pub type ObjectState = BTreeMap<u64, Vec<u64>>;

/// A request: the function, its value as EDN, and the numbers in that value.
#[derive(Clone)]
pub struct OpRequest(pub &'static str, pub String, pub Vec<u64>);

/// A sequential specification. `generate_request` creates a request from a unique number.
/// `apply_request` returns the response, or `None` if the operation fails.
#[derive(Clone, Copy)]
pub struct SequentialSpec {
    pub generate_request: fn(&mut Lcg, u64) -> OpRequest,
    pub apply_request: fn(&mut ObjectState, &OpRequest) -> Option<String>,
}

/// A linear congruential generator.
pub struct Lcg(pub u64);

impl Lcg {
    pub fn below(&mut self, n: u64) -> u64 {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % n
    }
}

/// An operation that did not fail, with its response and return position if it completed.
pub struct GeneratedOp {
    request: OpRequest,
    call_position: usize,
    response_and_position: Option<(String, usize)>,
}

/// Generates `count` operations by `processes` processes. Returns the log text and the operations.
pub fn generate_history(
    spec: SequentialSpec,
    seed: u64,
    (count, processes): (u64, u64),
    inject_anomalies: bool,
) -> (String, Vec<GeneratedOp>) {
    let mut rng = Lcg(seed);
    let mut text = String::new();
    let mut done = Vec::new();
    let mut states = vec![ObjectState::new()];
    let mut open: BTreeMap<u64, (OpRequest, usize, Option<Option<String>>)> = BTreeMap::new();
    let mut invoked = 0;
    while invoked < count || !open.is_empty() {
        let process = rng.below(processes);
        let now = text.len();
        let mut write =
            |kind: &str, f: &str, value: &str| text += &format!("{process} :{kind} :{f} {value}\n");
        match open.remove(&process) {
            None if invoked == count => {}
            None => {
                invoked += 1;
                let request = (spec.generate_request)(&mut rng, invoked);
                write("invoke", request.0, &request.1);
                open.insert(process, (request, now, None));
            }
            Some((request, call_position, _)) if rng.below(count.min(100) * 3) == 0 => {
                write("info", request.0, "nil");
                done.push(GeneratedOp { request, call_position, response_and_position: None });
            }
            Some((request, call, None)) => {
                if inject_anomalies {
                    let from = if rng.below(3) == 0 { rng.below(states.len() as u64) } else { 0 };
                    states.push(states[states.len() - 1 - from as usize].clone());
                }
                let response = (spec.apply_request)(states.last_mut().unwrap(), &request);
                open.insert(process, (request, call, Some(response)));
            }
            Some((request, _, Some(None))) => write("fail", request.0, "nil"),
            Some((request, call_position, Some(Some(response)))) => {
                write("ok", request.0, &response);
                done.push(GeneratedOp {
                    request,
                    call_position,
                    response_and_position: Some((response, now)),
                });
            }
        }
    }
    (text, done)
}

/// Whether some order produces all the responses. If `timed`, it must also respect real time.
pub fn has_valid_order(
    spec: SequentialSpec,
    state: &ObjectState,
    left: &[&GeneratedOp],
    timed: bool,
) -> bool {
    let first =
        left.iter().filter_map(|op| op.response_and_position.as_ref().map(|(_, ret)| *ret)).min();
    let Some(first) = first else { return true };
    (0..left.len()).filter(|i| !timed || left[*i].call_position < first).any(|i| {
        let mut state = state.clone();
        let mut rest = left.to_vec();
        let op = rest.remove(i);
        let response = (spec.apply_request)(&mut state, &op.request);
        let fits = op
            .response_and_position
            .as_ref()
            .is_none_or(|(given, _)| Some(given) == response.as_ref());
        fits && has_valid_order(spec, &state, &rest, timed)
    })
}

/// Formats a list as EDN.
pub fn edn_list<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    format!("[{}]", items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(" "))
}

/// The last value of a key, or nil.
pub fn last_value_edn(state: &ObjectState, key: u64) -> String {
    state.get(&key).and_then(|values| values.last()).map_or("nil".to_string(), u64::to_string)
}
