"""The HTTP requests of the survey, in the order in which they are sent. A new route gets a line here."""

from client import batch
from survey import Route

SETTINGS = """
    tcp_address http_address https_address broadcast_address broadcast_tcp_port broadcast_http_port data_path
    auth_http_addresses http_client_connect_timeout http_client_request_timeout msg_timeout max_msg_timeout max_msg_size
    max_body_size max_req_timeout max_heartbeat_interval max_rdy_count max_output_buffer_size max_output_buffer_timeout
    min_output_buffer_timeout output_buffer_timeout max_channel_consumers mem_queue_size statsd_address statsd_prefix
    statsd_interval statsd_mem_stats statsd_udp_packet_size statsd_exclude_ephemeral e2e_processing_latency_window_time
    e2e_processing_latency_percentiles tls_cert tls_key tls_root_ca_file tls_client_auth_policy tls_required
    tls_min_version deflate max_deflate_level snappy id log_prefix max_bytes_per_file sync_every sync_timeout
    queue_scan_selection_count queue_scan_worker_pool_max log_level nsqlookupd_tcp_addresses none
"""


def each(method: str, paths: str, body: bytes | None = None) -> list[Route]:
    return [(method, path, body) for path in paths.split()]


NODE = [
    *each("GET", "/ping /ping?wait=false /info /metrics /cluster/status /pub"),
    *each("GET", "/stats /stats?format=json /stats?format=json&topic=t&channel=c"),
    *each("POST", "/topic/create?topic=r /channel/create?topic=r&channel=c"),
    *each("POST", "/pub?topic=r /pub?topic=r&defer=1000 /mpub?topic=r", b"x"),
    *each("POST", "/pub /pub?topic=a!b /pub?topic=r&defer=x", b"x"),
    *each("POST", "/pub?topic=r&empty"),
    *each("POST", "/pub?topic=big", b"x" * ((1 << 20) + 1)),
    *each("POST", "/mpub?topic=r&binary=true", batch([b"x"])),
    *each("POST", "/channel/mpub?topic=r&channel=c /channel/mpub?topic=r&channel=none", batch([b"x"])),
    *each("POST", "/channel/pause?topic=r&channel=c /channel/unpause?topic=r&channel=c"),
    *each("POST", "/topic/pause?topic=r /topic/unpause?topic=r"),
    *each("POST", "/channel/empty?topic=r&channel=c /topic/empty?topic=r"),
    *each("POST", "/channel/delete?topic=r&channel=c /topic/delete?topic=r"),
    *each("POST", "/topic/delete?topic=none /channel/create?topic=none&channel=c"),
    *each("POST", "/cluster/node/drain /cluster/node/undrain /cluster/node/remove"),
    *each("POST", "/cluster/topic/move /cluster/topic/replicas /cluster/topic/replicas?topic=t&replicas=1"),
    *each("POST", "/debug/freememory"),
    *each("PUT", "/debug/setblockrate?rate=1"),
]
CONFIG = [
    *each("PUT", "/config/log_level", b"info"),
    *each("PUT", "/config/nsqlookupd_tcp_addresses", b"[]"),
    *each("GET", " ".join(f"/config/{setting}" for setting in SETTINGS.split())),
]
LOOKUP = [
    *each("GET", "/ping /info /debug /lookup?topic=t /lookup?topic=none /lookup /topics /channels?topic=t /nodes"),
    *each("POST", "/topic/create?topic=l /channel/create?topic=l&channel=c /topic/tombstone?topic=l&node=127.0.0.1:1"),
    *each("POST", "/channel/delete?topic=l&channel=c /topic/delete?topic=l"),
]

# For survey_admin.py. After CONFIGURE it makes dead letters of the six messages of s/c.
CONFIGURE = [
    *each("POST", "/topic/configure?topic=s&dedup_key=given&order_key=given&keep=1h /topic/configure?topic=s&none=1"),
    *each("POST", "/channel/configure?topic=s&channel=c&order=on&max_attempts=1"),
    *each("POST", " ".join(f"/pub?topic=s&dedup_key={key}&order_key={key}" for key in "1234566"), b"x"),
    *each("POST", "/pub?topic=s&order_key=1&dedup_key=1 /pub?topic=s", b"another"),
    *each("POST", "/topic/configure?topic=p&protect=on /topic/empty?topic=p /topic/delete?topic=p"),
]
API = f"""
    overview problems checks topics channels clients nodes node?node=none topic?topic=s topic?topic=none topics?none=1
    channel?topic=s&channel=c history jobs me audit openapi.json messages?topic=s&channel=c find?q=1&topic=s
    message?topic=s&key=1 message/body?topic=s&id={1:016x}
"""
READ = [
    *each("GET", "/ready /console/ /topic/settings?topic=s /stats?format=json&topic=s&include_mem=false"),
    *each("GET", "/messages?topic=s&channel=c&state=dead /messages?topic=s&dedup_key=1 /messages?topic=none"),
    *each("GET", " ".join(f"/api/v1/{path}" for path in API.split())),
]
CHANGE = [
    *each("POST", "/channel/redrive?topic=s&channel=c&count=1 /channel/discard?topic=s&channel=c&count=1"),
    *each("POST", f"/channel/finish?topic=s&channel=c&id={1:016x} /channel/create?topic=s&channel=d"),
    *each("POST", "/channel/seek?topic=s&channel=d&to=begin /channel/seek?topic=s&channel=d&to=end"),
    *each("POST", "/channel/seek?topic=s&channel=d&to=end&drop=true"),
    *each("POST", "/api/v1/sign-in /api/v1/sign-out /api/v1/actions", b'{"token":"none"}'),
]
# The fields of POST /api/v1/actions, by kind.
ACTIONS: dict[str, dict[str, object]] = {
    **{kind: {"topic": "s", "channel": "c", "count": 1} for kind in ("redrive", "discard")},
    "finish": {"topic": "s", "channel": "c", "id": f"{3:016x}"},
    "seek": {"topic": "s", "channel": "d", "to": "begin"},
    "configure_channel": {"topic": "s", "channel": "d", "settings": {"max_attempts": "2"}},
    "configure_topic": {"topic": "s", "settings": {"keep": "2h"}},
    "set_replicas": {"topic": "s", "count": 1},
    "move_replica": {"topic": "s", "node": "none", "to": "none"},
    **{f"{verb}_node": {"node": "none"} for verb in ("drain", "undrain", "remove")},
    **{f"{verb}_channel": {"topic": "s", "channel": "a"} for verb in ("create", "pause", "unpause", "empty", "delete")},
    **{f"{verb}_topic": {"topic": "a"} for verb in ("create", "pause", "unpause", "empty", "delete")},
}

# For survey_failures.py. It settles the messages of f/web between FAILURES_PUBLISH and FAILURES_READ.
WEB = "topic=f&channel=web"
FAILURES_PUBLISH = [
    *(("POST", "/pub?topic=f", f"<a><b>key-{number}</b></a>".encode()) for number in range(1, 9)),
    *each("POST", "/topic/keys?topic=f /topic/publish?topic=f /topic/publish?topic=none", b"<a><b>key-1</b></a>"),
    *each("POST", "/pub?topic=f&defer=500000000", b"<a><b>key-9</b></a>"),
    *each("POST", "/pub?topic=f&ambiguous /pub?topic=doubtful", b"<a><b>1</b><b>2</b></a>"),
    *each("POST", "/pub?topic=f&malformed", b"<a"),
    *each("POST", "/pub?topic=full", b"x" * (1 << 20)),
    *each("POST", "/pub?topic=full&more", b"x"),
    *each("POST", f"/receive?{WEB}&count=1 /receive?{WEB}&count=101"),
    *each("POST", "/receive?topic=f&channel=none /receive?topic=full&channel=c"),
]
FAILURES_READ = [
    *each("GET", "/topic/settings?topic=f /stats?format=json&topic=f /cluster/status"),
    *each("GET", f"/messages?{WEB} /api/v1/messages?{WEB} /api/v1/channel?{WEB} /api/v1/topic?topic=f"),
    *each("GET", "/api/v1/find?q=key-1 /api/v1/find?q=key&after=none /api/v1/messages?topic=f&match=key"),
    *each("GET", f"/api/v1/message?topic=f&id={3:016x} /api/v1/problems /api/v1/audit?changes=true&since=1h"),
]
FAILURES_CHANGE = [
    *each("POST", f"/failure?{WEB}&id={2:016x}", b"declined"),
    *each("POST", f"/topic/release_key?topic=f&id={2:016x} /topic/release_key?topic=f&id={3:016x}"),
    *each("POST", f"/channel/retry?{WEB}&id={2:016x} /channel/configure?topic=full&channel=c&retry=1s"),
    *each("GET", f"/messages?{WEB}&state=finished"),
]
FAILURES_ACTIONS: dict[str, dict[str, object]] = {
    "retry": {"topic": "f", "channel": "web"},
    "release_key": {"topic": "f", "id": f"{4:016x}"},
}

# For survey_accounts.py, which sends these with each token and without one.
GUARDED = [
    *each("GET", "/ping /ready /metrics /config/log_level /api/v1/me /messages?topic=t"),
    *each("POST", "/pub?topic=t /pub?topic=missing", b"x"),
    *each("POST", "/receive?topic=t&channel=c&wait=250ms /channel/unpause?topic=t&channel=c /topic/unpause?topic=t"),
]

# For survey_moving.py.
MOVING_ACTIONS: dict[str, dict[str, object]] = {
    "configure_topic": {
        "topic": "m",
        "settings": {"dedup_key": "json:/key", "dedup_conflict": "store", "missing_key": "store"},
        "channels": {"web": {"http_receive": "on"}},
    },
}
MOVING_PUBLISH = [
    *each("POST", "/pub?topic=m", b'{"key":"A-1"}'),
    *each("POST", "/pub?topic=m&reused", b'{"key":"A-1","version":2}'),
    *each("POST", "/pub?topic=m&keyless", b"{}"),
]
MOVING_ADMIN = [
    *each("GET", "/api/v1/find?q=a1"),
    *each("POST", "/api/v1/restore", b'{"topic":"other","dry_run":true}'),
    *each("POST", "/api/v1/restore/part?upload=1000&offset=0", b"x"),
    *each("POST", "/api/v1/restore/finish", b'{"topic":"other","upload":1000}'),
]
HOST = [
    *each("GET", "/ping /ready /cluster/status"),
    *each("POST", "/pub?topic=keyed&dedup_key=1 /mpub?topic=keyed", b"x"),
    *each("POST", "/channel/create?topic=keyed&channel=c /topic/configure?topic=keyed&keep=1h"),
    *each("POST", "/receive?topic=keyed&channel=forward"),
]

# For survey_outcomes.py, after the messages 1 and 2 of g/c are given up.
OUTCOMES = [
    *each("GET", f"/api/v1/message?topic=g&id={1:016x} /api/v1/message?topic=g&id={1:016x}&after=!"),
    *each("GET", "/messages?topic=g&channel=c&state=given_up /api/v1/messages?topic=g&channel=c&state=given_up"),
    *each("GET", "/api/v1/channels?given_up=true"),
    *each("POST", "/api/v1/node/check", b'{"node":"1"}'),
    *each("POST", "/api/v1/node/check?malformed", b"{}"),
]

# For survey_resending.py.
OTHER_ID = "ab" * 16
RESENDING = each("GET", "/api/v1/hosts")
RESENDING_ACTIONS: dict[str, dict[str, object]] = {
    "adopt_hosts": {"cluster": OTHER_ID},
    "forget_host": {"host": "gone"},
}

# For survey_applications.py, after h/c has dead letters with headers.
HEADERS = [
    *each("POST", "/mpub?topic=t&header.a=b /pub?topic=t&header.a!=b /pub?topic=t&header.a=1&header.A=2", b"x"),
    *each("GET", "/messages?topic=h /api/v1/messages?topic=h&channel=c"),
]
DRILL = each("POST", "/pub?topic=t", b"x")
HELD = each("POST", "/pub?topic=t /pub?topic=t&header.a=b", b"x")
PLAIN_PORT = each("GET", "/stats")

# For survey_calls.py, after l/c has a dead letter.
GROUPS = [
    *each("GET", "/api/v1/groups?topic=l&channel=c /messages?topic=l&channel=c&match=422"),
    *each("GET", "/api/v1/messages?topic=l&channel=c&contains=invoice"),
    *each("POST", "/channel/discard?topic=l&channel=c"),
]
DISCARD_ALL = each("POST", "/channel/discard?topic=l&channel=c&all=true")
