use nsquorum_api::v1::Role;

use super::*;
use crate::{Network, ServerGrants, Target};

const OPEN: Policy = Policy {
    requires_accounts: false,
    has_auth_server: false,
    certificate_at: None,
    opens_routes_of_nsq: false,
};
const ACCOUNTS: Policy = Policy {
    requires_accounts: true,
    ..OPEN
};
const AUTH_SERVER: Policy = Policy {
    has_auth_server: true,
    ..OPEN
};
const CERTIFICATES: Policy = Policy {
    certificate_at: Some(4152),
    ..OPEN
};

const TOPIC: Target<'_> = Target::new("pay", None);
const CHANNEL: Target<'_> = Target::new("pay", Some("c"));
const PUBLISH: Need<'_> = Need::Publish(Some("pay"));

/// Each kind of need, by the word that the tests call it.
const NEEDS: [(&str, Need<'_>); 20] = [
    ("public", Need::Public),
    ("sign-in", Need::OwnPage),
    ("find", Need::Lookup),
    ("lookup-list", Need::LookupList(None)),
    ("list", Need::NameList(None)),
    ("names", Need::Names(Some("pay"))),
    ("all-names", Need::AllNames),
    ("bodies", Need::Bodies(TOPIC)),
    ("search", Need::Search(None)),
    ("all-bodies", Need::AllBodies),
    ("publish", PUBLISH),
    ("consume", Need::Consume(CHANNEL)),
    ("create", Need::Create(CHANNEL)),
    ("operate-topic", Need::Operate(TOPIC)),
    ("operate-channel", Need::Operate(CHANNEL)),
    ("insert", Need::Insert(CHANNEL)),
    ("lookup", Need::ChangeLookup(TOPIC)),
    ("backup", Need::Backup),
    ("cluster", Need::Cluster),
    ("register", Need::Register),
];
const NAMES: &str = "public sign-in find lookup-list list names all-names";
const BODIES: &str = "bodies search all-bodies";
const CLIENT: &str = "publish consume create";
const CHANGES: &str = "operate-topic operate-channel insert lookup backup cluster register";

fn allowed(policy: &Policy, caller: &Caller<'_>) -> String {
    let allowed = NEEDS
        .iter()
        .filter(|(_, need)| decide(policy, caller, *need) == Decision::Allow);
    allowed.map(|(word, _)| *word).collect::<Vec<_>>().join(" ")
}

fn account(role: Role, rights: &str) -> Account {
    Account {
        name: "shop".to_owned(),
        role,
        grants: rights.split_whitespace().map(|right| right.parse().unwrap()).collect(),
        audit_topic: Some("audit".to_owned()),
    }
}

fn holder(account: &Account) -> Caller<'_> {
    Caller {
        account: Some(account),
        has_secret: true,
        ..anonymous(Trust::Stranger)
    }
}

/// In the client networks.
fn anonymous(trust: Trust) -> Caller<'static> {
    Caller {
        trust,
        client_trust: Trust::Nearby,
        ..Caller::default()
    }
}

fn server_grants(permission: &str, channel: &str) -> ServerGrants {
    let grant = format!(r#"{{"topic":"^pay$","channels":["{channel}"],"permissions":["{permission}"]}}"#);
    ServerGrants::parse(format!(r#"{{"ttl":60,"authorizations":[{grant}]}}"#).as_bytes()).unwrap()
}

#[test]
fn an_outsider_gets_in_only_with_an_account_and_as_far_as_that_allows() {
    assert_eq!(allowed(&OPEN, &Caller::default()), "public sign-in");
    let shop = account(Role::Team, "publish=pay");
    let outsider = Caller {
        client_trust: Trust::Stranger,
        ..holder(&shop)
    };
    assert_eq!(allowed(&OPEN, &outsider), "public sign-in find list names publish");
    assert_eq!(
        decide(&AUTH_SERVER, &outsider, PUBLISH),
        Decision::Refuse(Refusal::Outsider)
    );
}

#[test]
fn an_unknown_token_is_refused_or_left_to_the_auth_server() {
    for trust in [Trust::Stranger, Trust::Nearby, Trust::Named] {
        let caller = Caller {
            has_secret: true,
            has_unknown_token: true,
            ..anonymous(trust)
        };
        assert_eq!(allowed(&OPEN, &caller), "public sign-in find");
        assert_eq!(allowed(&ACCOUNTS, &caller), "public sign-in find");
        assert_eq!(allowed(&AUTH_SERVER, &caller), format!("{NAMES} create"));
        assert_eq!(decide(&AUTH_SERVER, &caller, PUBLISH), Decision::AskAuthServer);
    }
}

#[test]
fn the_name_nsqd_opens_only_its_own_routes_and_only_to_clients() {
    let nsqd = Policy {
        opens_routes_of_nsq: true,
        ..AUTH_SERVER
    };
    let may_delete = |caller: Caller<'_>, uses_route_of_nsq| {
        let caller = Caller {
            uses_route_of_nsq,
            ..caller
        };
        decide(&nsqd, &caller, Need::Operate(TOPIC)) == Decision::Allow
    };
    assert!(may_delete(anonymous(Trust::Stranger), true));
    assert!(!may_delete(anonymous(Trust::Stranger), false));
    assert!(!may_delete(Caller::default(), true));
}

#[test]
fn under_required_accounts_a_named_client_sees_the_lists_of_lookup() {
    let named = Caller {
        client_trust: Trust::Named,
        ..Caller::default()
    };
    assert_eq!(allowed(&ACCOUNTS, &named), "public sign-in find lookup-list");
}

#[test]
fn the_client_networks_are_clients_and_only_the_admin_networks_administer() {
    assert_eq!(allowed(&OPEN, &anonymous(Trust::Stranger)), format!("{NAMES} {CLIENT}"));
    for trust in [Trust::Nearby, Trust::Named] {
        assert_eq!(
            allowed(&OPEN, &anonymous(trust)),
            format!("{NAMES} {BODIES} {CLIENT} {CHANGES}")
        );
    }
}

#[test]
fn required_accounts_leave_only_a_named_address_its_administration() {
    for trust in [Trust::Stranger, Trust::Nearby] {
        assert_eq!(allowed(&ACCOUNTS, &anonymous(trust)), "public sign-in find");
    }
    assert_eq!(
        allowed(&ACCOUNTS, &anonymous(Trust::Named)),
        format!("{NAMES} {BODIES} {CHANGES}")
    );
}

#[test]
fn all_and_a_network_of_all_addresses_differ() {
    let trust = |network: &str| {
        let networks: [Network; 1] = [network.parse().unwrap()];
        let elsewhere = crate::Whereabouts {
            ip: "192.0.2.7".parse().ok(),
            ..crate::Whereabouts::default()
        };
        Trust::of(&networks, elsewhere, |_| false)
    };
    assert_eq!(["all", "0.0.0.0/0"].map(trust), [Trust::Nearby, Trust::Named]);
    assert_eq!(
        ["local", "cluster", "none", "10.0.0.0/8"].map(trust),
        [Trust::Stranger; 4]
    );
}

#[test]
fn each_role_includes_the_lower_ones_and_outranks_the_address() {
    for (role, expected) in [
        (Role::Team, "public sign-in find list".to_owned()),
        (Role::Viewer, NAMES.to_owned()),
        (Role::Reader, format!("{NAMES} {BODIES}")),
        (Role::Backup, format!("{NAMES} {BODIES} backup")),
        (Role::Operator, format!("{NAMES} {BODIES} {CLIENT} {CHANGES}")),
    ] {
        let account = account(role, "");
        let caller = Caller {
            trust: Trust::Named,
            ..holder(&account)
        };
        assert_eq!(allowed(&ACCOUNTS, &caller), expected, "{role}");
        assert_eq!(caller.may_skip_audit(), role == Role::Operator);
    }
}

#[test]
fn each_right_allows_its_own_needs_on_its_own_topic() {
    for (rights, expected) in [
        ("publish=pay", "publish"),
        ("consume=pay/c", "consume"),
        ("create=pay", "create"),
        ("read=pay", "bodies search"),
        ("operate=pay/c", "operate-channel"),
        ("operate=pay", "operate-topic operate-channel"),
        ("publish=pay operate=pay/c", "publish operate-channel insert"),
    ] {
        let own = account(Role::Team, rights);
        assert_eq!(
            allowed(&ACCOUNTS, &holder(&own)),
            format!("public sign-in find list names {expected}")
        );
        let foreign = account(Role::Team, &rights.replace("pay", "other"));
        let of_foreign = allowed(&ACCOUNTS, &holder(&foreign));
        assert_eq!(
            of_foreign.trim_end_matches(" search"),
            "public sign-in find list",
            "{rights}"
        );
    }
}

#[test]
fn no_right_covers_a_request_without_a_topic() {
    let account = account(Role::Team, "publish=* read=* operate=*");
    for topic in [None, Some("")] {
        let target = Target { topic, channel: None };
        for need in [
            Need::Names(topic),
            Need::Publish(topic),
            Need::Bodies(target),
            Need::Operate(target),
        ] {
            assert!(!account.allows(need), "{need:?}");
        }
    }
}

#[test]
fn patterns_are_anchored_and_cover_neither_dead_letters_nor_the_audit_topic() {
    for (right, allowed, refused) in [
        ("publish=pay", "pay", "pay2 repay"),
        ("publish=pay.*", "pay.de", "pay payXde"),
        ("read=*", "pay pay/c.dead", "audit"),
        ("read=audit", "audit", "pay"),
        ("consume=*/*", "pay/c pay/c#ephemeral", "pay pay/c.dead audit/c"),
        ("consume=pay/c*", "pay/c pay/c2", "pay/c.dead pay/d"),
        ("consume=pay/c.dead", "pay/c.dead", "pay/c"),
        ("operate=pay", "pay pay/c", "pay/c.dead"),
        ("operate=pay/*", "pay/c", "pay"),
    ] {
        let account = account(Role::Team, right);
        let may = |names: &str| {
            let mut names = names.split('/');
            let target = Target::new(names.next().unwrap(), names.next());
            account.allows(match right.split_once('=').unwrap().0 {
                "publish" => Need::Publish(target.topic),
                "read" => Need::Bodies(target),
                "consume" => Need::Consume(target),
                _ => Need::Operate(target),
            })
        };
        assert!(allowed.split(' ').all(may), "{right}");
        assert!(!refused.split(' ').any(may), "{right}");
    }
}

#[test]
fn without_required_accounts_a_token_does_not_limit_a_client() {
    let account = account(Role::Team, "");
    assert_eq!(
        allowed(&OPEN, &holder(&account)),
        format!("public sign-in find lookup-list list {CLIENT}")
    );
}

#[test]
fn an_operators_token_is_no_client_beside_an_auth_server() {
    let account = account(Role::Operator, "");
    assert_eq!(
        decide(&AUTH_SERVER, &holder(&account), PUBLISH),
        Decision::AskAuthServer
    );
    assert_eq!(decide(&AUTH_SERVER, &holder(&account), Need::Cluster), Decision::Allow);
}

#[test]
fn a_secret_has_only_what_the_auth_server_grants_and_never_the_cluster() {
    for (grants, expected) in [
        (
            server_grants("publish", ".*"),
            "bodies publish create operate-topic lookup",
        ),
        (server_grants("subscribe", "^c$"), "consume create operate-channel"),
    ] {
        let caller = Caller {
            has_secret: true,
            server_grants: Some(&grants),
            ..anonymous(Trust::Nearby)
        };
        assert_eq!(allowed(&AUTH_SERVER, &caller), format!("{NAMES} {expected}"));
    }
    let without_secret = decide(&AUTH_SERVER, &anonymous(Trust::Nearby), PUBLISH);
    assert_eq!(without_secret, Decision::Refuse(Refusal::NoSecret));
}

#[test]
fn a_line_without_rights_needs_no_certificate_to_administer() {
    let policy = Policy {
        requires_accounts: true,
        ..CERTIFICATES
    };
    let without_rights = account(Role::Operator, "");
    assert_eq!(
        allowed(&policy, &holder(&without_rights)),
        format!("{NAMES} {BODIES} {CHANGES}")
    );
    let with_rights = account(Role::Operator, "read=pay");
    assert_eq!(decide(&policy, &holder(&with_rights), Need::AllNames), Decision::Allow);
    for need in [Need::AllBodies, Need::Cluster] {
        let refusal = Refusal::NoCertificate { https_port: 4152 };
        assert_eq!(decide(&policy, &holder(&with_rights), need), Decision::Refuse(refusal));
    }
}

#[test]
fn a_nearby_caller_shows_the_certificate_that_clients_must() {
    assert_eq!(
        allowed(&CERTIFICATES, &anonymous(Trust::Nearby)),
        format!("{NAMES} create")
    );
    let certified = Caller {
        has_certificate: true,
        ..anonymous(Trust::Nearby)
    };
    assert_eq!(
        allowed(&CERTIFICATES, &certified),
        format!("{NAMES} {BODIES} {CLIENT} {CHANGES}")
    );
}

#[test]
fn a_foreign_page_gets_no_body_and_changes_nothing() {
    let operator = account(Role::Operator, "");
    for caller in [holder(&operator), anonymous(Trust::Named)] {
        let page = Page::Foreign;
        assert_eq!(
            allowed(&OPEN, &Caller { page, ..caller }),
            "public find lookup-list list names all-names"
        );
    }
}

#[test]
fn under_another_host_name_only_an_account_reads_bodies_or_acts_from_a_page() {
    let page = Page::UnderOtherName;
    assert_eq!(
        allowed(
            &OPEN,
            &Caller {
                page,
                ..anonymous(Trust::Named)
            }
        ),
        NAMES
    );
    let script = Caller {
        uses_other_host: true,
        ..anonymous(Trust::Named)
    };
    assert_eq!(allowed(&OPEN, &script), format!("{NAMES} {CLIENT} {CHANGES}"));
    let operator = account(Role::Operator, "");
    let signed_in = Caller {
        page,
        uses_other_host: true,
        ..holder(&operator)
    };
    assert_eq!(
        allowed(&ACCOUNTS, &signed_in),
        format!("{NAMES} {BODIES} {CLIENT} {CHANGES}")
    );
}

#[test]
fn a_refusal_names_all_that_would_be_enough() {
    let tail = Need::Consume(Target::new("pay", Some("tail123#ephemeral")));
    for (role, rights, need, text) in [
        (
            Role::Team,
            "read=pay",
            Need::Insert(TOPIC),
            "the rights publish=pay and operate=pay",
        ),
        (
            Role::Team,
            "read=pay",
            tail,
            "the rights consume=pay/*#ephemeral and create=pay/*#ephemeral",
        ),
        (Role::Team, "create=pay", tail, "the right consume=pay/*#ephemeral"),
        (
            Role::Team,
            "read=other",
            Need::Names(Some("pay")),
            "any right on it is enough to see it",
        ),
        (
            Role::Viewer,
            "",
            Need::Operate(CHANNEL),
            "the role operator, or the right operate=pay/c",
        ),
    ] {
        let refusal = account(role, rights).check(need).unwrap_err().to_string();
        assert!(refusal.ends_with(text), "{refusal}");
    }
}
