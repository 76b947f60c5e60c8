//! Paths and queries of the routes for settings, messages and dead letters.
#![no_main]

use libfuzzer_sys::fuzz_target;
use nsquorum_api::{Operation, Request, TopicChange};
use nsquorum_fuzz_parsers::{bounded, write_seeds};
use nsquorum_topic::Setting;

fuzz_target!(
    init: write_seeds(SEEDS),
    |data: &[u8]| {
        let Ok(text) = str::from_utf8(data) else {
            return;
        };
        let Ok(request) = bounded(160 * text.len() + 4096, || text.parse::<Request>()) else {
            return;
        };
        if let Operation::Change(TopicChange::Configure { settings, .. }) = &request.operation {
            let parsed = settings.iter().map(|(name, value)| Setting::parse(name, value));
            // No leader takes it.
            let Ok(settings) = parsed.collect::<Result<Vec<Setting>, _>>() else {
                return;
            };
            for setting in settings {
                let again = Setting::parse(setting.name(), &setting.value().unwrap_or_default());
                assert_eq!(again, Ok(setting), "the log holds a setting as text");
            }
        }
    }
);

const SEEDS: [&str; 10] = [
    "/topic/settings?topic=invoices",
    "/topic/configure?topic=t&dedup_key=json:/a,json:/b&keep=30d+1h&order_key=xml:/*/ID&protect=&force=true",
    "/channel/configure?topic=t&channel=billing&max_attempts=8&order=on",
    "/messages?topic=t&channel=c&state=dead&from=2026-12-01T00:00:00.5+01:00&count=1000",
    "/messages?topic=t%23ephemeral&dedup_key=RE%2017%FF",
    "/channel/redrive?topic=t&channel=c&count=5",
    "/channel/discard?topic=t&channel=c&id=00000000000004d2",
    "/channel/seek?topic=t&channel=c&to=end&drop=1",
    "/channel/seek?topic=t&channel=c&to=2262-04-11T23:47:60Z",
    "/channel/finish?topic=t&channel=c&id=00000000000004D2",
];
