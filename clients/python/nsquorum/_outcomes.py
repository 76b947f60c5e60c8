"""The three ways in which a publish ends, and the errors that end a worker."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Published:
    """The message is stored, now or earlier."""

    id: str | None
    """None if the node did not name it, as a forwarding node does not."""
    is_duplicate: bool
    """Whether the topic recognised the dedup key, or an earlier attempt of the same call."""


@dataclass(frozen=True)
class PublishedBatch:
    """All messages are stored, now or earlier."""

    duplicates: int | None
    """How many were stored before, or None if the node did not say."""


class Error(Exception):
    """A request has failed. `code` names the cause for programs, and `detail` explains it to people."""

    def __init__(self, code: str, detail: str) -> None:
        super().__init__(code, detail)
        self.code = code
        self.detail = detail

    def __str__(self) -> str:
        return f"{self.code}: {self.detail}"


class Refused(Error):
    """This call has stored nothing, and repeating it will not help."""


class Unavailable(Error):
    """Keep the message, and publish it again with the same client and options, which stores it once.

    If `may_be_stored` is false, this call has stored nothing.
    """

    def __init__(self, code: str, detail: str, may_be_stored: bool = True) -> None:
        super().__init__(code, detail)
        self.may_be_stored = may_be_stored


class Stuck(Error):
    """All running handlers of a worker have been overdue for a whole lease. Only ending the process ends them."""
