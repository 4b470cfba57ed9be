//! Generates random JSONL histories. Clients interleave, and each operation takes effect on a
//! simple store between its call and its return. Some responses are then corrupted. Values come
//! from small sets so that they repeat, unless distinct values are requested.

use serde_json::{Value, json};

/// splitmix64.
pub struct Rng(pub u64);

impl Rng {
    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    pub fn below(&mut self, n: u64) -> u64 {
        self.next() % n
    }

    pub fn percent_chance(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }
}

pub const MODEL_NAMES: [&str; 4] = ["register", "cas-register", "kv", "log"];

/// The parameters of a generated history.
#[derive(Clone)]
pub struct HistoryShape {
    pub model: &'static str,
    pub op_count: u64,
    pub client_count: u64,
    pub key_count: u64,
    /// The number of possible values, or 0 to make all values distinct.
    pub value_domain_size: u64,
    /// In percent: reads, unknown outcomes, failures.
    pub read_percent: u64,
    pub unknown_percent: u64,
    pub fail_percent: u64,
    /// The number of responses to corrupt.
    pub responses_to_corrupt: u64,
    /// Whether `kv` appends strings rather than list items.
    pub appends_strings: bool,
    /// The percentage chance of starting an operation rather than advancing one. Controls
    /// concurrency.
    pub start_op_percent: u64,
}

struct InFlightOp {
    op_index: usize,
    client: u64,
    applied: bool,
}

/// Applies an operation to `state` and returns the response. Null means absent.
pub fn apply_op(model: &str, state: &mut Value, f: &str, input: &[Value]) -> Value {
    match f {
        "read" | "get" => state.clone(),
        "write" | "put" => {
            *state = input[0].clone();
            Value::Null
        }
        "cas" => {
            let matches = *state == input[0];
            if matches {
                *state = input[1].clone();
            }
            json!(matches)
        }
        _ => {
            let position = state.as_array().map_or(0, Vec::len);
            *state = match (&*state, &input[0]) {
                (Value::String(a), Value::String(b)) => json!(format!("{a}{b}")),
                (Value::Null, Value::String(b)) if model == "kv" => json!(b),
                (Value::Array(items), item) => {
                    let mut items = items.clone();
                    items.push(item.clone());
                    json!(items)
                }
                (Value::Null, item) => json!([item]),
                (other, item) => json!([other, item]),
            };
            if model == "log" { json!(position) } else { Value::Null }
        }
    }
}

fn random_request(shape: &HistoryShape, rng: &mut Rng, n: u64) -> (&'static str, Vec<Value>) {
    let mut value = |tag: u64| match (shape.value_domain_size, shape.model) {
        (0, "kv") if shape.appends_strings => json!(format!("x {tag} {n} y")),
        (0, _) => json!(n * 2 + tag),
        (most, "kv") if shape.appends_strings => {
            let item = rng.below(most);
            json!(["a", "b", "ab", "ba", "aa"][(item % 5) as usize])
        }
        (most, _) => json!(rng.below(most)),
    };
    let a = value(0);
    let b = value(1);
    let read = rng.percent_chance(shape.read_percent);
    match shape.model {
        "kv" if read => ("get", vec![]),
        // List items need a list to begin with.
        "kv" if rng.percent_chance(30) && shape.appends_strings => ("put", vec![a]),
        "kv" if rng.percent_chance(20) && !shape.appends_strings => ("put", vec![json!([a])]),
        "kv" => ("append", vec![a]),
        _ if read => ("read", vec![]),
        "log" => ("append", vec![a]),
        "cas-register" if rng.percent_chance(50) => ("cas", vec![a, b]),
        _ => ("write", vec![a]),
    }
}

/// Generates a history as the JSON object of one JSONL line.
pub fn generate_history(shape: &HistoryShape, rng: &mut Rng) -> Value {
    let init = match (shape.model, rng.below(3)) {
        ("log", 0) => json!([0]),
        ("log", _) | ("kv", _) | (_, 0) => Value::Null,
        _ => json!(0),
    };
    let nil = if rng.percent_chance(75) { "absent" } else { "any" };
    let mut states = vec![init.clone(); shape.key_count as usize];
    if shape.model == "log" && init.is_null() {
        states[0] = json!([]);
    }
    let mut ops: Vec<Value> = Vec::new();
    let mut in_flight: Vec<InFlightOp> = Vec::new();
    let mut dropped = 0;
    let mut position = 0;
    while (ops.len() as u64) < shape.op_count || !in_flight.is_empty() {
        let room =
            (in_flight.len() as u64) < shape.client_count && (ops.len() as u64) < shape.op_count;
        let begin = room && (in_flight.is_empty() || rng.percent_chance(shape.start_op_percent));
        if begin {
            let (f, input) = random_request(shape, rng, ops.len() as u64);
            let free = (0..shape.client_count).find(|c| in_flight.iter().all(|g| g.client != *c));
            let client = free.expect("a client is idle");
            let key = rng.below(shape.key_count);
            ops.push(json!({
                "id": ops.len(), "client": client + 1000 * dropped, "f": f, "in": input, "call": position,
                "ret": null, "status": "unknown", "key": format!("k{key}"),
            }));
            in_flight.push(InFlightOp { op_index: ops.len() - 1, client, applied: false });
            position += 1;
            continue;
        }
        let at = rng.below(in_flight.len() as u64) as usize;
        if !in_flight[at].applied {
            let fails = rng.percent_chance(shape.fail_percent);
            let op = &mut ops[in_flight[at].op_index];
            let key = op["key"].as_str().unwrap()[1..].parse::<usize>().unwrap();
            let f = op["f"].clone();
            let input = op["in"].clone();
            if fails {
                op["status"] = json!("fail");
            } else if rng.percent_chance(90) || !rng.percent_chance(shape.unknown_percent) {
                let f = f.as_str().unwrap();
                op["out"] = apply_op(shape.model, &mut states[key], f, input.as_array().unwrap());
                op["status"] = json!("ok");
            }
            in_flight[at].applied = true;
            continue;
        }
        let ended = in_flight.swap_remove(at);
        let op = &mut ops[ended.op_index];
        if op["status"] == "ok" && rng.percent_chance(shape.unknown_percent)
            || op["status"] == "unknown"
        {
            op["status"] = json!("unknown");
            op["out"] = Value::Null;
            dropped += 1;
            if rng.percent_chance(50) {
                continue;
            }
        }
        op["ret"] = json!(position);
        position += 1;
    }
    for _ in 0..shape.responses_to_corrupt {
        let at = rng.below(ops.len() as u64) as usize;
        if rng.percent_chance(50) {
            copy_other_response(&mut ops, at, rng);
        } else {
            corrupt_response(shape, &mut ops[at], rng);
        }
    }
    json!({"id": "h", "model": shape.model, "init": init, "nil_read": nil, "ops": ops})
}

/// Copies the response of another operation of the same kind and key, which is plausible but too
/// early or too late.
fn copy_other_response(ops: &mut [Value], at: usize, rng: &mut Rng) {
    let alike = |a: &Value, b: &Value| {
        ["f", "key", "status"].iter().all(|field| a[*field] == b[*field]) && a["out"] != b["out"]
    };
    let others: Vec<usize> = (0..ops.len()).filter(|i| alike(&ops[*i], &ops[at])).collect();
    if !others.is_empty() {
        let other = others[rng.below(others.len() as u64) as usize];
        ops[at]["out"] = ops[other]["out"].clone();
    }
}

/// Replaces the response with a random one, if the operation has a checkable response.
fn corrupt_response(shape: &HistoryShape, op: &mut Value, rng: &mut Rng) {
    let values = shape.value_domain_size.max(3);
    let wrong = match (op["f"].as_str().unwrap(), shape.model) {
        ("get", _) if shape.appends_strings => {
            json!(["", "a", "b", "ab", "aba"][rng.below(5) as usize])
        }
        ("get", _) | ("read", "log") => {
            let len = rng.below(3);
            (0..len).map(|_| json!(rng.below(values))).collect()
        }
        ("read", _) => match rng.below(values + 1) {
            0 => Value::Null,
            n => json!(n - 1),
        },
        ("append", "log") => json!(rng.below(4)),
        ("cas", _) => json!(rng.percent_chance(50)),
        _ => return,
    };
    if op["status"] == "ok" {
        op["out"] = wrong;
    }
}

/// A small history of a random shape.
pub fn small_random_history(rng: &mut Rng) -> Value {
    let model = MODEL_NAMES[rng.below(4) as usize];
    let shape = HistoryShape {
        model,
        op_count: 2 + rng.below(6),
        client_count: 1 + rng.below(4),
        key_count: if model == "kv" { 1 + rng.below(2) } else { 1 },
        value_domain_size: 2 + rng.below(3),
        read_percent: 30 + rng.below(40),
        unknown_percent: 15 * rng.below(3),
        fail_percent: 10 * rng.below(2),
        responses_to_corrupt: [0, 2, 3, 4][rng.below(4) as usize],
        appends_strings: rng.percent_chance(50),
        start_op_percent: 30 + rng.below(50),
    };
    generate_history(&shape, rng)
}
