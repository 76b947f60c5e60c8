"""The token of an account, which may live in a file that changes."""

import codecs
import contextlib
from pathlib import Path


def checked(text: str) -> str:
    text = text.strip()
    if not text or not text.isprintable():
        raise ValueError("the token must be one line of text")
    return text


def read_text(file: Path) -> str:
    """Takes the encodings that the command takes. Windows' tools write UTF-16 and byte order marks."""
    data = file.read_bytes()
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return data.decode("utf-16")
    return data.decode("utf-8-sig")


class Token:
    """Its `repr` has no secret, because error reports print local variables."""

    def __init__(self, text: str | None, file: Path | None) -> None:
        if text is not None and file is not None:
            raise ValueError("give either token or token_file")
        if file is not None:
            text = read_text(file)
        self.text = None if text is None else checked(text)
        # Counts the changes of `text`.
        self.version = 0
        self._file = file

    def read_again(self) -> None:
        """Keeps the token if its file is missing or invalid."""
        with contextlib.suppress(OSError, ValueError):
            # A second read of a pipe may wait for ever.
            if self._file is None or not self._file.is_file():
                return
            text = checked(read_text(self._file))
            if text != self.text:
                self.text = text
                self.version += 1
