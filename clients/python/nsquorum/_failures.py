"""What a failed attempt proves."""

import enum
import json
import re
import ssl
from dataclasses import dataclass

from ._durations import retry_after_seconds
from ._http import NoResponse, Request, Response

# Another address would answer the same, but only for a while.
CLUSTER_WIDE_CODES = {"DUPLICATE_IN_FLIGHT", "TOO_MANY_DEFERRED", "TOO_MANY_TOPICS", "TOPIC_FULL"}
# After any other 5xx, the message may be stored.
NOT_STORED_CODES = CLUSTER_WIDE_CODES | {
    "AUTH_FAILED",
    "DISK_FULL",
    "NO_MEMORY_FOR_TOPIC",
    "RECOVERING",
    "RESTORING",
    "TOO_MANY_NEW_TOPICS",
    "TOPIC_STOPPED",
}
CERTIFICATE_ERROR = re.compile(r"CERTIFICATE|UNKNOWN_CA")


class Kind(enum.Enum):
    REFUSED = enum.auto()
    """Every node would refuse the request."""
    DENIED = enum.auto()
    """A token or certificate is wrong, perhaps only at this node."""
    NOT_STORED = enum.auto()
    UNKNOWN = enum.auto()


@dataclass
class Failure:
    kind: Kind
    code: str
    detail: str
    retry_after_s: float = 0

    def is_answer_of_node(self) -> bool:
        return self.code not in ("NO_ANSWER", "UNEXPECTED_ANSWER", "BAD_CERTIFICATE")

    def blames_address(self) -> bool:
        return self.kind is not Kind.REFUSED and self.code not in CLUSTER_WIDE_CODES


def is_from_node(response: Response) -> bool:
    """A proxy's own answer, whatever its status, does not say what the node behind it has done."""
    return "x-nsq-content-type" in response.headers


def of_silence(silence: NoResponse) -> Failure:
    detail = str(silence.error)
    if not detail:
        detail = "the connection was closed" if isinstance(silence.error, ConnectionError) else "timed out"
    if isinstance(silence.error, ssl.SSLError) and CERTIFICATE_ERROR.search(detail):
        return Failure(Kind.DENIED, "BAD_CERTIFICATE", detail)
    return Failure(Kind.UNKNOWN if silence.was_sent else Kind.NOT_STORED, "NO_ANSWER", detail)


def of_response(request: Request, response: Response) -> Failure:
    # A node or a proxy gives these before it handles the request, and a node adds none of its headers.
    if response.status in (414, 431):
        return Failure(Kind.REFUSED, "URL_TOO_LONG", "the names are too long for a URL")
    if response.status == 413 and request.path == "/publish" and not is_from_node(response):
        return Failure(Kind.REFUSED, "BODY_TOO_BIG", "a proxy has refused the size of the request")
    retry_after_s = retry_after_seconds(response.headers.get("retry-after", ""))
    try:
        error = json.loads(response.body)
    except ValueError:
        error = None
    if not is_from_node(response) or not isinstance(error, dict) or "message" not in error:
        detail = f"status {response.status} is not a node's answer: {bytes(response.body[:200])!r}"
        return Failure(Kind.UNKNOWN, "UNEXPECTED_ANSWER", detail, retry_after_s)
    code = str(error["message"])
    if response.status in (401, 403):
        kind = Kind.DENIED
    elif 400 <= response.status < 500 or code == "CALL_FORGOTTEN":
        kind = Kind.REFUSED
    elif code in NOT_STORED_CODES:
        kind = Kind.NOT_STORED
    else:
        kind = Kind.UNKNOWN
    return Failure(kind, code, error.get("detail", f"status {response.status}"), retry_after_s)
