//! The first rules give the keys that they always gave, also when another rule shares their pass.

use nsquorum_keys::{KeyRule, extract};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::RngSeed;

use crate::frozen;

fn one_of(words: &str) -> impl Strategy<Value = String> + use<> {
    select(Vec::from_iter(words.split('|').map(str::to_owned)))
}

fn rule(kind: &'static str, steps: &str) -> impl Strategy<Value = String> + use<> {
    let path = vec(one_of(steps), 1..4).prop_map(move |steps| format!("{kind}:/{}", steps.join("/")));
    vec(path, 1..3).prop_map(|paths| paths.join(","))
}

fn json() -> impl Strategy<Value = String> {
    one_of(r#"1|-2.50|1e999|null|""|"x"|"y\n"|"\u00fc"|"\ud800"|"[{\"""#).prop_recursive(4, 200, 4, |value| {
        let member = (one_of(r"a|a|\u0061|0|0|/|\ud800"), value.clone());
        let member = member.prop_map(|(name, value)| format!("\"{name}\" :\t{value}"));
        prop_oneof![
            3 => vec(member, 0..6).prop_map(|all| format!("{{{} }}", all.join(","))),
            1 => vec(value, 0..4).prop_map(|all| format!("[ {}]", all.join("\r\n, "))),
        ]
    })
}

fn element(content: impl Strategy<Value = String>) -> impl Strategy<Value = String> {
    let parts = (
        one_of("a|p:a|b"),
        one_of("|| x='>'| x=1| x='' x=''"),
        vec(content, 0..5),
    );
    parts.prop_map(|(name, attributes, all)| format!("<{name}{attributes}>{}</{name}>", all.concat()))
}

fn xml() -> impl Strategy<Value = String> {
    let text = one_of("1|2|ü| |\r\n|&amp;|&#32;|&#1;|&nbsp;|<a/>|<![CDATA[ < ]]>|<!-- c -->|<?p?>");
    let before = one_of("||\u{feff}| \u{feff}|text|<?xml version='1.0' encoding='us-ascii'?>|\n<?xml encoding?>");
    (before, element(text.prop_recursive(3, 60, 4, element))).prop_map(|(before, root)| before + &root)
}

fn check(rules: &[String; 2], body: String, (place, insertion, cut): (Index, String, bool)) {
    let rules = rules.each_ref().map(|rule| rule.parse::<KeyRule>().expect("a rule"));
    let (mut damaged, place) = (body.clone().into_bytes(), place.index(body.len()));
    damaged.splice(place..place + usize::from(cut), insertion.bytes());
    for body in [body.into_bytes(), damaged] {
        let found = extract(rules.each_ref().map(Some), &body);
        for (rule, found) in rules.iter().zip(found) {
            frozen::assert_unchanged(rule, &body, &found.expect("a rule").key.map_err(|why| why.error));
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 20_000, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn json_keys(
        rules in [rule("json", "a|a|0|01|~1"), rule("json", "a|0")],
        body in json(),
        damage in (any::<Index>(), one_of("|,|:|\"|\n|]|}|0|\\|\u{c}"), any::<bool>()),
    ) {
        check(&rules, body, damage);
    }

    #[test]
    fn xml_keys(
        rules in [rule("xml", "*|a|b"), rule("xml", "*|a")],
        body in xml(),
        damage in (any::<Index>(), one_of("|<|>|&|\0|</a>|<!DOCTYPE a>|<?xml encoding='GBK'?>"), any::<bool>()),
    ) {
        check(&rules, body, damage);
    }
}
