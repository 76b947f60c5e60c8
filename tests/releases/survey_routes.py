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
