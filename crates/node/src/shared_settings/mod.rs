//! The settings that the nodes of a cluster should share: what a node reports of them, and what a cluster can pin.

mod table;
#[cfg(test)]
mod tests;

use nsquorum_consensus::{NodeGuards, Pins};
use nsquorum_http::Access;
use nsquorum_monitor::Vitals;

pub(crate) use self::table::sorted;
use self::table::{Difference, ENCRYPTION, PINNED_ON_REQUEST, TABLE, Value};
use crate::cli::ServeArgs;

/// The fields of a node's report that its peers compare.
pub(crate) fn vitals(args: &ServeArgs, access: &Access) -> Vitals {
    let mut vitals = Vitals::default();
    let mut limits = Vec::new();
    for setting in TABLE {
        let flag = format!("--{}", setting.flag);
        let value = (setting.value)(args, access);
        match &value {
            Value::Text(text) if setting.is_limit => limits.push(format!("{flag}={text}")),
            Value::Switch(true) if setting.is_limit => limits.push(flag.clone()),
            _ => {}
        }
        if setting.difference == Difference::Problem {
            vitals.problem_flags.push(flag);
        } else if let Value::Text(text) = value {
            vitals.access_flags.insert(flag, text);
        }
    }
    vitals.limits = limits.join(" ");
    vitals
}

/// What the node says to its cluster's pins. `has_plain_directory`: it exists, and is not encrypted. A key does not
/// change that.
pub(crate) fn guards(args: &ServeArgs, has_plain_directory: bool) -> NodeGuards {
    let mut node = NodeGuards {
        asks_for_pins: args.pin_settings,
        unpins: args.unpin.iter().cloned().collect(),
        ..NodeGuards::default()
    };
    for setting in TABLE {
        if let Some(guard) = setting.guard.and_then(|guard_of| guard_of(args)) {
            node.guards.insert(setting.flag.to_owned(), guard);
        }
    }
    if has_plain_directory {
        node.guards.remove(ENCRYPTION);
    }
    node
}

/// What the node tells its cluster of these guards. Unless it was asked to pin limits, it tells only that it meets
/// their stored pins, so that none is made or raised.
pub(crate) fn announced(args: &ServeArgs, guards: &NodeGuards, pins: &Pins) -> NodeGuards {
    let mut announced = guards.clone();
    if args.given.contains("pin-settings") {
        return announced;
    }
    for flag in PINNED_ON_REQUEST {
        let Some((own, pin)) = announced.guards.remove(flag).zip(pins.pinned().get(flag)) else {
            continue;
        };
        let weaker = if own.strength < pin.strength { own } else { pin.clone() };
        announced.guards.insert(flag.to_owned(), weaker);
    }
    announced
}

/// Why `--unpin` cannot be obeyed, if so.
pub(crate) fn unknown_pin(args: &ServeArgs) -> Option<String> {
    let pinnable = TABLE.iter().filter(|setting| setting.guard.is_some());
    let names: Vec<&str> = pinnable.map(|setting| setting.flag).collect();
    let unknown = args.unpin.iter().find(|name| !names.contains(&name.as_str()))?;
    Some(format!("--unpin: {unknown:?} is none of {}", names.join(", ")))
}

/// For the operator of a restored or recovered cluster: its pins as lines of `nsquorum.toml`. `None` without pins.
pub fn describe_pins(pins: &Pins) -> Option<String> {
    if pins.pinned().is_empty() {
        return None;
    }
    let mut text = "The cluster has pinned settings. Its nodes serve only with these, or stricter ones, or with \
                    --unpin. As lines of nsquorum.toml:"
        .to_owned();
    for (flag, pin) in pins.pinned() {
        let key = flag.replace('-', "_");
        text += &format!("\n  {key} = {}", toml::Value::from(pin.value.as_str()));
        if flag == ENCRYPTION {
            text += "  # your file; a directory that is not encrypted needs --unpin instead";
        }
    }
    Some(text)
}
