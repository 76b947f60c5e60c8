//! Requests as text.

use nsquorum_api::{ErrorCode, Id, Operation, Position, Request, Timestamp, TopicChange};

#[test]
fn a_read_is_the_same_after_it_was_written_as_a_path() {
    for text in [
        "/topic/settings?topic=t%23ephemeral",
        "/messages?topic=t&channel=c&state=in_flight&from=2026-12-01T00:00:00.5Z&count=1000",
        "/messages?topic=t&dedup_key=A%0A%FF+1",
    ] {
        let request: Request = text.parse().expect(text);
        let Operation::Read(read) = &request.operation else {
            panic!("{text} is no read");
        };
        assert_eq!(read.path(&request.topic).parse().as_ref(), Ok(&request), "{text}");
    }
}

#[test]
fn a_mistyped_request_is_refused_and_not_widened() {
    for (text, code) in [
        (
            "/channel/discard?topic=t&channel=c&idd=00000000000004d2",
            ErrorCode::InvalidRequest,
        ),
        ("/channel/discard?topic=t&channel=c&id=", ErrorCode::InvalidRequest),
        ("/channel/discard?topic=t&channel=c&id=1234", ErrorCode::InvalidRequest),
        (
            "/channel/discard?topic=t&channel=c&count=1&count=2",
            ErrorCode::InvalidRequest,
        ),
        (
            "/channel/seek?topic=t&channel=c&to=end&drop=no",
            ErrorCode::InvalidRequest,
        ),
        (
            "/channel/seek?topic=t&channel=c&to=2026-12-01",
            ErrorCode::InvalidRequest,
        ),
        ("/channel/seek?topic=t&to=end", ErrorCode::MissingArgChannel),
        ("/messages?topic=t&state=dead", ErrorCode::MissingArgChannel),
        ("/messages?topic=t&count=1001", ErrorCode::InvalidRequest),
        ("/messages?topic=a+b", ErrorCode::InvalidArgTopic),
    ] {
        assert_eq!(text.parse::<Request>().map_err(|error| error.code), Err(code), "{text}");
    }
}

#[test]
fn a_time_is_read_with_its_offset_whether_or_not_the_plus_is_escaped() {
    for time in [
        "1970-01-01T00:00:01Z",
        "1970-01-01T01:00:01%2B01:00",
        "1970-01-01T01:00:01+01:00",
    ] {
        let request: Request = format!("/channel/seek?topic=t&channel=c&to={time}")
            .parse()
            .expect(time);
        let second = Position::Time(Timestamp(1_000_000_000));
        assert!(
            matches!(request.operation, Operation::Change(TopicChange::Seek { to, .. }) if to == second),
            "{time}"
        );
    }
}

#[test]
fn an_error_has_its_code_where_nsqd_has() {
    let error = nsquorum_api::Error {
        id: Some(Id(26)),
        ..ErrorCode::BodyNotUtf8.because("why")
    };
    let json = r#"{"message":"BODY_NOT_UTF8","detail":"why","id":"000000000000001a"}"#;
    assert_eq!(serde_json::to_string(&error).expect("plain data"), json);
}

#[test]
fn the_openapi_file_is_made_from_the_types() {
    let (made, path) = (nsquorum_api::v1::openapi(), "../../docs/reference/openapi.json");
    if std::env::var_os("NSQUORUM_WRITE_OPENAPI").is_some() {
        std::fs::write(path, &made).unwrap();
    }
    assert!(
        std::fs::read_to_string(path).unwrap() == made,
        "stale: run this test with NSQUORUM_WRITE_OPENAPI=1"
    );
    let whole: serde_json::Value = serde_json::from_str(&made).unwrap();
    for reference in made.split('"').filter_map(|text| text.strip_prefix("#/")) {
        assert!(
            whole.pointer(&format!("/{reference}")).is_some(),
            "{reference} is missing"
        );
    }
    for route in nsquorum_api::v1::Route::ALL {
        assert!(whole["paths"][route.path()].is_object(), "{route:?} is missing");
    }
}

#[test]
fn a_place_is_read_as_people_type_it_unless_messages_would_be_dropped() {
    let now = "2026-12-28T12:00:00Z".parse().unwrap();
    for (typed, meant, may_drop) in [
        ("d5", "00000000000000d5", false),
        ("01d", "000000000000001d", false),
        ("1d2d", "0000000000001d2d", false),
        ("000000000000001d", "000000000000001d", true),
        ("1d", "2026-12-27T12:00:00Z", false),
        ("1day", "2026-12-27T12:00:00Z", true),
        ("1h30m", "2026-12-28T10:30:00Z", true),
        ("2026-12-01", "2026-12-01T00:00:00Z", true),
        ("2026-12-01 09:30", "2026-12-01T09:30:00Z", true),
        ("09:30:15", "2026-12-28T09:30:15Z", true),
        ("end", "end", true),
        ("9:00", "2026-12-28T09:00:00Z", true),
        ("1h ago", "2026-12-28T11:00:00Z", true),
        ("2026-12-01T09:30Z", "2026-12-01T09:30:00Z", true),
        ("2026-12-01 09:30:15 UTC", "2026-12-01T09:30:15Z", true),
        ("20261201", "2026-12-01T00:00:00Z", false),
    ] {
        assert_eq!(Position::typed(typed, now), Ok(meant.parse().unwrap()), "{typed}");
        assert_eq!(Position::of_seek(typed, true, now).is_ok(), may_drop, "{typed}");
    }
    assert!(Position::of_seek("1234d", false, now).is_err());
    for wrong in [
        "",
        "12:01",
        "28-12-26",
        "0x",
        "2026-13-01",
        "-1h",
        "+5",
        "00000000000000001",
    ] {
        assert!(Position::typed(wrong, now).is_err(), "{wrong}");
    }
}
