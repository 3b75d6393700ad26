"""Files that people write, as they come from editors of all systems."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from conformance.expectations import read_expectations
from loadtests.thresholds import read_thresholds
from rucket_platform.errors import PlatformError
from rucket_platform.settings_file.text_file import read_text
from rucket_platform.targets.users_file import read_users_file

USERS = '[[users]]\nname = "main"\naccess_key = "A"\nsecret_key = "-a b"\ndisplay_name = "Jürgen"\n'
THRESHOLDS = "# für alle\n[total]\nerror_share_max = 0\n"
EXPECTATIONS = 'selection = "D1"\ncount_max = 1\n[[known]]\ncause = "über"\ntests = ["a"]\n'
every_file = pytest.mark.parametrize(
    ("read", "text"),
    [
        (read_users_file, USERS),
        (read_thresholds, THRESHOLDS),
        (read_expectations, EXPECTATIONS),
        (read_text, "config:\n  # für alle\n"),
    ],
    ids=["users", "thresholds", "expectations", "stack"],
)


@every_file
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_a_file_says_the_same_however_it_was_saved(
    read: Callable[[Path], Any], text: str, encoding: str, tmp_path: Path
) -> None:
    """With a byte order mark or without, with any system's line ends."""
    plain, saved = tmp_path / "plain", tmp_path / "saved"
    plain.write_text(text, encoding="utf-8")
    saved.write_bytes(text.replace("\n", "\r\n").encode(encoding))

    assert read(saved) == read(plain)


@every_file
@pytest.mark.parametrize("encoding", ["cp1252", "utf-16", "utf-16-le", "utf-32"])
def test_a_file_in_another_encoding_is_refused_with_what_to_do(
    read: Callable[[Path], Any], text: str, encoding: str, tmp_path: Path
) -> None:
    """The message names file and line."""
    file = tmp_path / "file"
    file.write_bytes(text.encode(encoding))

    with pytest.raises(PlatformError, match=rf"{file}, line \d: .*\. Save the file as UTF-8"):
        read(file)
