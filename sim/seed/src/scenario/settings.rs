//! A node's settings in `[cluster.config]`, and the lists in `[cluster.draw]` from which a seed picks.

use config::doc::{EffectiveSetting, RawValue, SettingsReader, is_set_by_flag};
use filesystem::PersistenceModel;
use hardware::draw::RandomStreams;
use host::settings::{SettingField, Settings};
use util::Invalid;

use super::names::{Choices, pick_value};
use crate::registry::{BootFn, Definition, Params};

host::settings! {
    /// The keys in `[cluster.config]` that every node has, unless it defines them itself.
    pub struct OptionalNodeKeys {
        /// What a power loss can do to a Rust node's unsynced operations: `strict`, or one of the
        /// models of Linux, `ext4`, `btrfs` and `posix`.
        crash_model: PersistenceModel = "strict";
    }
}

const NODE_TABLE: &str = "cluster.config";
const DRAW_TABLE: &str = "cluster.draw";

/// The values of [`OptionalNodeKeys`], and the lists for those that each seed draws.
#[derive(Clone, Debug, Default)]
pub(crate) struct CommonNodeSettings {
    fixed: OptionalNodeKeys,
    pub(super) choices: Choices,
}

impl CommonNodeSettings {
    pub(super) fn read(r: &mut SettingsReader<'_>, node: Option<&Definition<BootFn>>) -> Self {
        let own_fields = node.map_or(&[][..], |node| &node.fields);
        let mut fields = OptionalNodeKeys::fields();
        fields.retain(|field| own_fields.iter().all(|own| own.name != field.name));
        CommonNodeSettings {
            fixed: config::doc::read_if_present(r, NODE_TABLE, "", fields.clone()),
            choices: read_choices(r, &fields, |name, value| {
                OptionalNodeKeys::default().set(name, value)
            }),
        }
    }

    pub(crate) fn of_seed(&self, streams: &RandomStreams) -> OptionalNodeKeys {
        let mut keys = self.fixed.clone();
        for (name, value) in pick_values(&self.choices, streams) {
            keys.set(&name, &value).expect("the choices were validated with the scenario");
        }
        keys
    }
}

/// Reads the lists that `[cluster.draw]` has for `fields`.
pub(super) fn read_choices(
    r: &mut SettingsReader<'_>,
    fields: &[SettingField],
    validate: impl Fn(&str, &str) -> Result<(), Invalid>,
) -> Choices {
    let mut choices = Choices::new();
    for field in fields {
        let key = r.declare_key(DRAW_TABLE, field.name);
        let Some(item) = r.doc.get(&key).cloned() else { continue };
        let values = match item.value {
            RawValue::Many(values) if !values.is_empty() => values,
            _ => {
                r.add_problem(
                    &key,
                    "expected a non-empty list of values, from which each seed picks one",
                );
                continue;
            }
        };
        for why in values.iter().filter_map(|value| validate(field.name, value).err()) {
            r.add_problem(&key, why);
        }
        r.effective.push(EffectiveSetting { key, value: values.join(" | "), origin: item.place });
        // A value given with `--set` applies to every seed.
        let fixed = r.doc.get(&format!("{NODE_TABLE}.{}", field.name));
        if !fixed.is_some_and(|item| is_set_by_flag(&item.place)) {
            choices.insert(field.name.to_string(), values);
        }
    }
    choices
}

pub(super) fn pick_values(choices: &Choices, streams: &RandomStreams) -> Params {
    let pick = |(key, values): (&String, &Vec<String>)| {
        (key.clone(), pick_value(streams, key, values).clone())
    };
    choices.iter().map(pick).collect()
}
