//! Tests an explanation by experiment: halving the cost that it names must help more than halving any
//! other.

use std::collections::BTreeMap;

use serde_json::Value;

/// The adjustable costs of a service, by name.
pub type Costs = BTreeMap<&'static str, u64>;

pub struct Service {
    /// Runs it, and returns the `mean` of its writes, as `run --why` prints it in JSON.
    pub run: fn(&Costs) -> Value,
    /// The cost that a reader would blame for a share.
    pub cost_of: fn(&Value) -> &'static str,
}

fn latency_ns(mean: &Value) -> f64 {
    mean["latency_ns"].as_f64().unwrap()
}

impl Service {
    /// The fraction of the latency that each cost is blamed for, the largest first.
    pub fn blame(&self, mean: &Value) -> Vec<(&'static str, f64)> {
        let mut fractions = BTreeMap::new();
        for share in mean["shares"].as_array().unwrap() {
            assert_ne!(share["wait"], "unattributed", "{mean}");
            *fractions.entry((self.cost_of)(share)).or_default() +=
                share["fraction"].as_f64().unwrap();
        }
        assert!((fractions.values().sum::<f64>() - 1.0).abs() < 1e-9, "{mean}");
        let mut fractions: Vec<_> = fractions.into_iter().collect();
        fractions.sort_by(|a, b| b.1.total_cmp(&a.1));
        fractions
    }

    /// The cost whose halving lowers the latency most.
    pub fn best_to_halve(&self, costs: &Costs) -> &'static str {
        let halved = |(name, value): (&&'static str, &u64)| {
            let mut costs = costs.clone();
            costs.insert(name, value / 2);
            (*name, latency_ns(&(self.run)(&costs)))
        };
        costs.iter().map(halved).min_by(|a, b| a.1.total_cmp(&b.1)).unwrap().0
    }

    /// Raises one of the usual `costs` to `value`, and returns the largest share, which must name it.
    pub fn assert_names(&self, mut costs: Costs, cost: &'static str, value: u64) -> Value {
        assert!(costs.insert(cost, value).is_some());
        let mean = (self.run)(&costs);
        assert_eq!(self.blame(&mean)[0].0, cost, "{mean:#}");
        assert_eq!(self.best_to_halve(&costs), cost, "{mean:#}");
        let largest = &mean["shares"][0];
        assert_eq!((self.cost_of)(largest), cost, "{mean:#}");
        largest.clone()
    }
}
