//! The settings in which no node of the cluster may be weaker.
//!
//! A pin rises to the value of the weakest member once all members ask for pins. It never falls by itself, and it is
//! gone while a member unpins it. The metadata know only names and strengths, so a later release can pin more.

use std::collections::{BTreeMap, BTreeSet};

use nsquorum_ids::NodeId;
use serde::{Deserialize, Serialize};

/// The value of a setting that can be pinned.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PinnedValue {
    /// A lower number is weaker.
    pub strength: u64,
    /// As an operator would type it.
    pub value: String,
    /// Whether any other value is weaker, as with the name of a topic.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_exact: bool,
}

impl PinnedValue {
    fn meets(&self, pin: &Self) -> bool {
        self.strength >= pin.strength && (!pin.is_exact || self.value == pin.value)
    }
}

/// What a node was started with.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeGuards {
    /// By flag, without its dashes. A setting that is off is missing.
    pub guards: BTreeMap<String, PinnedValue>,
    /// `--pin-settings`.
    pub asks_for_pins: bool,
    /// `--unpin`.
    pub unpins: BTreeSet<String>,
}

impl NodeGuards {
    fn is_weaker(&self, name: &str, pin: &PinnedValue) -> bool {
        let is_as_strong = self.guards.get(name).is_some_and(|own| own.meets(pin));
        !is_as_strong && !self.unpins.contains(name)
    }
}

/// The pins, and what they are made of.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pins {
    pinned: BTreeMap<String, PinnedValue>,
    /// By node. A cluster that has never used pins has none.
    announced: BTreeMap<u64, NodeGuards>,
}

impl Pins {
    /// By flag, without its dashes.
    pub const fn pinned(&self) -> &BTreeMap<String, PinnedValue> {
        &self.pinned
    }

    /// What each node has announced at its last start.
    pub const fn announced(&self) -> &BTreeMap<u64, NodeGuards> {
        &self.announced
    }

    /// Why a node with these settings may not serve, and what to do. `None` if it may.
    pub fn refusal(&self, node: &NodeGuards) -> Option<String> {
        let mut names = Vec::new();
        let mut flags = Vec::new();
        for (name, pin) in self.pinned.iter().filter(|(name, pin)| node.is_weaker(name, pin)) {
            names.push(name.as_str());
            flags.push(format!("--{name}={}", pin.value));
        }
        if names.is_empty() {
            return None;
        }
        Some(format!(
            "this cluster has pinned {}, and the node is weaker; set that, or start it with `--unpin {}`",
            flags.join(" "),
            names.join(",")
        ))
    }

    /// The [refusal](Self::refusal) of a member, as it was last started.
    pub fn refusal_of(&self, node: NodeId) -> Option<String> {
        self.refusal(self.announced.get(&node.get())?)
    }

    /// Whether the metadata have to hear of these settings of a node.
    pub(crate) fn is_news(&self, node: u64, own: &NodeGuards) -> bool {
        match self.announced.get(&node) {
            Some(known) => known != own,
            None => own.asks_for_pins || !own.unpins.is_empty() || !self.pinned.is_empty(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pinned.is_empty() && self.announced.is_empty()
    }

    pub(super) fn announce(&mut self, node: u64, own: &NodeGuards, members: &BTreeSet<u64>) {
        if members.contains(&node) {
            self.announced.insert(node, own.clone());
            self.update(members);
        }
    }

    pub(super) fn forget_node(&mut self, node: u64, members: &BTreeSet<u64>) {
        self.announced.remove(&node);
        self.update(members);
    }

    /// The pins stay. The one node that is left may be started with other settings.
    pub(super) fn begin_anew(&mut self) {
        self.announced.clear();
    }

    fn update(&mut self, members: &BTreeSet<u64>) {
        let names = self.announced.values().flat_map(|node| node.guards.keys());
        for name in BTreeSet::from_iter(names.cloned()) {
            if let Some(weakest) = self.weakest(&name, members)
                && self.pinned.get(&name).is_none_or(|pin| pin.strength < weakest.strength)
            {
                self.pinned.insert(name, weakest);
            }
        }
        for name in self.announced.values().flat_map(|node| &node.unpins) {
            self.pinned.remove(name);
        }
    }

    /// `None` unless all members have the setting, and ask for pins.
    fn weakest(&self, name: &str, members: &BTreeSet<u64>) -> Option<PinnedValue> {
        let mut guards = Vec::new();
        for member in members {
            let node = self.announced.get(member).filter(|node| node.asks_for_pins)?;
            guards.push(node.guards.get(name)?);
        }
        let weakest = guards.iter().min_by_key(|guard| guard.strength)?;
        guards
            .iter()
            .all(|guard| guard.meets(weakest))
            .then(|| (*weakest).clone())
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::metadata::{MetadataCommand, MetadataState, Remains};

    const NAME: &str = "max-msg-size";

    fn asking(strength: u64) -> NodeGuards {
        let guard = PinnedValue {
            strength,
            value: strength.to_string(),
            is_exact: false,
        };
        NodeGuards {
            guards: BTreeMap::from([(NAME.to_owned(), guard)]),
            asks_for_pins: true,
            unpins: BTreeSet::new(),
        }
    }

    fn naming(value: &str) -> NodeGuards {
        let mut node = asking(1);
        for guard in node.guards.values_mut() {
            guard.value = value.to_owned();
            guard.is_exact = true;
        }
        node
    }

    fn unpinning(strength: u64) -> NodeGuards {
        NodeGuards {
            unpins: BTreeSet::from([NAME.to_owned()]),
            ..asking(strength)
        }
    }

    /// Returns the pin afterwards.
    fn apply(state: &mut MetadataState, command: &MetadataCommand) -> Option<u64> {
        state.apply(command).unwrap();
        assert_eq!(MetadataState::decode(&state.encode()).as_ref(), Ok(&*state));
        state.pins().pinned().get(NAME).map(|pin| pin.strength)
    }

    fn start(state: &mut MetadataState, node: u64, guards: NodeGuards) -> Option<u64> {
        apply(state, &MetadataCommand::AnnounceGuards { node, guards })
    }

    fn pinned_at(strength: u64) -> MetadataState {
        let mut state = MetadataState::default();
        state.set_members(BTreeSet::from([1, 2]));
        assert_eq!(start(&mut state, 1, asking(strength)), None);
        assert_eq!(start(&mut state, 2, asking(strength + 1)), Some(strength));
        state
    }

    #[test]
    fn a_pin_rises_with_the_weakest_member_and_never_falls() {
        let mut state = pinned_at(5);
        assert_eq!(start(&mut state, 1, asking(9)), Some(6));
        assert_eq!(start(&mut state, 2, asking(2)), Some(6));
        assert_eq!(start(&mut state, 1, NodeGuards::default()), Some(6));
        let refusal = state.pins().refusal(&asking(2)).unwrap();
        assert!(refusal.contains("--max-msg-size=6") && refusal.contains("--unpin max-msg-size"));
        assert!(state.pins().refusal(&NodeGuards::default()).is_some());
        assert_eq!(state.pins().refusal(&asking(6)), None);
    }

    #[test]
    fn no_pin_rises_while_a_member_does_not_ask_for_pins() {
        let mut state = pinned_at(5);
        let without_flag = NodeGuards {
            asks_for_pins: false,
            ..asking(9)
        };
        assert_eq!(start(&mut state, 1, without_flag), Some(5));
        apply(&mut state, &MetadataCommand::admit(3, "c:4170", 16));
        assert_eq!(start(&mut state, 1, asking(9)), Some(5), "the newcomer has not said");
        apply(&mut state, &MetadataCommand::RemoveNode { node: 3 });
        assert_eq!(apply(&mut state, &MetadataCommand::ForgetNode { node: 3 }), Some(6));
        assert_eq!(start(&mut state, 3, unpinning(1)), Some(6), "a removed node");
    }

    #[test]
    fn a_pin_is_gone_while_any_member_unpins_it() {
        let mut state = pinned_at(5);
        assert_eq!(state.pins().refusal(&unpinning(1)), None);
        assert_eq!(start(&mut state, 1, unpinning(1)), None);
        assert_eq!(start(&mut state, 2, asking(7)), None);
        assert_eq!(start(&mut state, 1, asking(1)), Some(1));
    }

    #[test]
    fn in_no_short_history_of_starts_does_a_pin_overtake_a_node_that_serves() {
        let members = BTreeSet::from([0, 1]);
        let settings = [NodeGuards::default(), asking(1), asking(2), unpinning(1)];
        for history in 0..8_usize.pow(5) {
            let mut pins = Pins::default();
            let mut serving = BTreeMap::new();
            for start in (0..5).map(|step| history >> (3 * step) & 7) {
                let node = start as u64 / 4;
                let own = &settings[start % 4];
                if pins.is_news(node, own) {
                    pins.announce(node, own, &members);
                }
                serving.remove(&node);
                if pins.refusal(own).is_none() {
                    serving.insert(node, own);
                }
                assert!(serving.values().all(|own| pins.refusal(own).is_none()), "{history:o}");
            }
        }
    }

    #[test]
    fn a_name_is_pinned_when_all_agree_and_no_other_name_meets_it() {
        let mut state = MetadataState::default();
        state.set_members(BTreeSet::from([1, 2]));
        start(&mut state, 1, naming("audit"));
        assert_eq!(start(&mut state, 2, naming("typo")), None);
        assert_eq!(start(&mut state, 2, naming("audit")), Some(1));
        for node in [1, 2] {
            start(&mut state, node, naming("typo"));
            assert!(state.pins().refusal_of(NodeId::new(node)).is_some());
        }
    }

    #[test]
    fn pins_outlast_a_restore() {
        let mut state = pinned_at(5);
        let remains = Remains {
            node: 2,
            ..Remains::default()
        };
        assert_eq!(apply(&mut state, &MetadataCommand::BeginAnew(remains)), Some(5));
        assert_eq!(start(&mut state, 2, NodeGuards::default()), Some(5));
    }

    #[test]
    fn a_cluster_without_pins_stores_nothing() {
        let plain = NodeGuards {
            asks_for_pins: false,
            ..asking(1)
        };
        assert!(!Pins::default().is_news(1, &plain));
        assert!(pinned_at(5).pins().is_news(7, &plain));
    }
}
