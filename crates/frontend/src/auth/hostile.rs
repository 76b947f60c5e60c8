//! What holds for any answer of an auth server; asked by tests, and by the fuzzer (`fuzz/`), for which alone it is
//! public.

use nsquorum_access::ServerGrants;

/// Reads an answer and asks it what it allows.
pub fn answer(json: &[u8]) {
    let Ok(grants) = ServerGrants::parse(json) else {
        return;
    };
    assert!(
        grants.time_to_live.as_secs() > 0,
        "an answer that never holds was taken"
    );
    for topic in ["t", "orders.v2", "logs#ephemeral"] {
        let allowed = grants.allow(topic, None) || grants.allow(topic, Some("archive"));
        assert!(!allowed || grants.count() > 0, "no grant allows it");
    }
}

/// Answers with which a search begins.
pub fn answer_seeds() -> [&'static str; 2] {
    [
        r#"{"ttl":60,"identity":"me","identity_url":"","authorizations":[
            {"topic":"^orders.*","channels":["archive","^x$"],"permissions":["subscribe","publish"]}]}"#,
        r#"{"ttl":1,"authorizations":[{"topic":"t","channels":[".*"],"permissions":["publish"]},{"topic":null}],"other":[{}]}"#,
    ]
}
