"""The sources of settings: a file, then the environment, then the command line; the last wins.

The file is the one that ``-c`` names, else ``./rucket.toml``, else ``/etc/rucket/rucket.toml``,
else none. A variable ``RUCKET__SECTION__FIELD`` sets ``[section] field``. Each variable is a source
of its own, and each source is checked by itself for unknown keys, so that an error names their line
or variable.
"""

from __future__ import annotations

import difflib
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, get_args

from pydantic import BaseModel, ValidationError
from pydantic_settings import EnvSettingsSource
from pydantic_settings.exceptions import SettingsError

from rucket.config.settings import (
    ENVIRONMENT_DELIMITER,
    ENVIRONMENT_PREFIX,
    Settings,
)
from rucket.config.text_files import parse_toml, read_text
from rucket.config.toml_lines import line_of, says
from rucket.config.units import advice_for
from rucket.model.errors import ConfigurationError

if TYPE_CHECKING:
    from pydantic_core import ErrorDetails

SETTINGS_FILES: Final = (Path("rucket.toml"), Path("/etc/rucket/rucket.toml"))

Values = Mapping[str, Any]
"""Sections by name, fields by name, as they were written."""


@dataclass(frozen=True, slots=True)
class _Source:
    """A source of settings.

    Attributes:
        name: for messages.
        values: the settings in it.
        text: of the file that it is, if it is one.
    """

    name: str
    values: Values
    text: str = ""

    def place(self, path: Sequence[str]) -> str:
        """The place of the setting at `path`, for messages."""
        line = line_of(self.text, path) if self.text else None
        return self.name if line is None else f"{self.name}, line {line}"


def load_settings(file: Path | None, flags: Values) -> Settings:
    """The settings of this server.

    Args:
        file: named on the command line; None to look in the usual places.
        flags: settings from the command line, by section; None stands for absent.

    Raises:
        ConfigurationError: a key is unknown or a value is wrong; the message names the key.
    """
    sources = (_read_file(file), *_read_environment(), _Source("the command line", flags))
    merged: dict[str, Any] = {}
    for source in sources:
        for path in _paths(source.values):
            _refuse_unknown(source, path)
        _merge(merged, source.values)
    try:
        return Settings(**merged)
    except ValidationError as error:
        raise ConfigurationError(
            "; ".join(_describe(details, sources) for details in error.errors(include_url=False))
        ) from None


def find_settings_file() -> Path | None:
    """Returns the first settings file that exists in the usual places.

    Raises:
        PermissionError: the directory of the system's file cannot be searched.
    """
    return next(filter(_is_there, SETTINGS_FILES), None)


def _read_file(file: Path | None) -> _Source:
    if file is None:
        file = find_settings_file()
        if file is None:
            return _Source("", {})
    text = read_text(file)
    return _Source(str(file), parse_toml(text, file), text)


def _is_there(file: Path) -> bool:
    try:
        return file.is_file()
    except PermissionError as error:
        if file.is_absolute():
            raise PermissionError(
                f"you do not have permission to read {file}. Run the command with sudo, or as the "
                "server's user"
            ) from error
        return False  # the caller's directory (sudo -u), which we may not read


def _read_environment() -> list[_Source]:
    """A source for each variable; one that names a section comes before those within it."""
    library = EnvSettingsSource(Settings)
    sources = []
    for variable in sorted(os.environ):
        if not variable.upper().startswith(ENVIRONMENT_PREFIX):  # in any case, as the library does
            continue
        name = f"the environment variable {variable}"
        path = variable[len(ENVIRONMENT_PREFIX) :].lower().split(ENVIRONMENT_DELIMITER)
        _refuse_unknown(_Source(name, {}), path)
        library.env_vars = {variable.lower(): os.environ[variable]}
        try:
            values = library()
        except SettingsError:
            raise ConfigurationError(
                f"{name}: {'.'.join(path)}: this can't be read; lists are written as JSON"
            ) from None
        sources.append(_Source(name, _without_line_ends(values)))
    return sources


def _without_line_ends(value: Any) -> Any:
    """Secrets are often mounted from files, whose last line end isn't part of them."""
    if isinstance(value, str):
        return value.rstrip("\r\n")
    if isinstance(value, Mapping):
        return {name: _without_line_ends(below) for name, below in value.items()}
    return value


def _merge(into: dict[str, Any], values: Values) -> None:
    """Lays `values` over `into`; tables merge, everything else replaces."""
    for name, value in values.items():
        if isinstance(value, Mapping):
            below = into.setdefault(name, {})
            if isinstance(below, dict):
                _merge(below, value)
            else:
                into[name] = value
        elif value is not None:
            into[name] = value


def _paths(values: Values, above: tuple[str, ...] = ()) -> Iterator[tuple[str, ...]]:
    """The path of every key, tables before their keys."""
    for name, value in values.items():
        path = (*above, name)
        yield path
        if ".".join(path) in _OPEN_TABLES:
            continue
        if isinstance(value, Mapping):
            yield from _paths(value, path)
        elif isinstance(value, list):
            for item in value:
                if isinstance(item, Mapping):
                    yield from _paths(item, path)


def _known_keys(model: type[BaseModel], above: str = "") -> Iterator[str]:
    """All keys there are, in dots: ``storage.wal.segment_size_bytes``, ``auth.users.name``."""
    for name, field in model.model_fields.items():
        key = above + name
        yield key
        for kind in (field.annotation, *get_args(field.annotation)):
            if isinstance(kind, type) and issubclass(kind, BaseModel):
                yield from _known_keys(kind, f"{key}.")


_KNOWN_KEYS: Final = frozenset(_known_keys(Settings))
_OPEN_TABLES: Final = frozenset({"cluster.levels"})
"""Their keys are no settings: the models check them."""


_KEY: Final = re.compile(r"[a-z_]+(?:\.[a-z_]+)*")
_NO_NUMBER: Final = frozenset(
    {"int_parsing", "int_type", "int_from_float", "float_parsing", "float_type"}
)
_PLACES_MAX: Final = 2


def _refuse_unknown(source: _Source, path: Sequence[str]) -> None:
    """Refuses an unknown key."""
    key = ".".join(path)
    if key in _KNOWN_KEYS:
        return
    nearest = _nearest(path)
    hint = f"; did you mean {nearest}?" if nearest else ""
    raise ConfigurationError(f"{source.place(path)}: there is no setting {key}{hint}")


def _nearest(path: Sequence[str]) -> str | None:
    """The known key that was probably meant: in its own section, else anywhere."""
    section, field = ".".join(path[:-1]), path[-1]
    siblings = {
        key.rpartition(".")[2]: key for key in _KNOWN_KEYS if key.rpartition(".")[0] == section
    }
    namesakes = {key.rpartition(".")[2]: key for key in sorted(_KNOWN_KEYS)}
    for candidates in (siblings, namesakes):
        found = difflib.get_close_matches(field, candidates, n=1, cutoff=0.6)
        if found:
            return candidates[found[0]]
    return None


def _describe(details: ErrorDetails, sources: Sequence[_Source]) -> str:
    """The message on a wrong value: its place and the problem.

    Never the value itself, which may be a secret; our own validators repeat it where it is none.
    """
    path = [str(part) for part in details["loc"]]
    if details["type"] == "model_type":
        message = "this is a table, not a value"
    else:
        message = details["msg"].removeprefix("Value error, ")
    if details["type"] in _NO_NUMBER and (advice := advice_for(path[-1])):
        message = advice
    key = "".join(f"[{part}]" if part.isdecimal() else f".{part}" for part in path)
    places = _places(path, message, sources)
    return ": ".join(filter(None, (" and ".join(places), key.removeprefix("."), message)))


def _places(path: Sequence[str], message: str, sources: Sequence[_Source]) -> list[str]:
    """The places of the settings in a message: of all that it names, where they don't fit together,
    or of the value at `path`, or at the list that `path` leads into.
    """
    section = [part for part in path if not part.isdecimal()]
    named: list[list[str]] = []
    if not section or _is_section(section):
        words = [word.split(".") for word in _KEY.findall(message)]
        named += [word for word in words if ".".join(word) in _KNOWN_KEYS]
        named += [[*path, *word] for word in words if ".".join([*section, *word]) in _KNOWN_KEYS]
    places = []
    for wanted in named:
        source = next((each for each in reversed(sources) if says(each.values, wanted)), None)
        if source is not None and source.place(wanted) not in places:
            places.append(source.place(wanted))
    for length in range(len(path), 0, -1):
        if places:
            break
        places += [
            source.place(path[:length])
            for source in reversed(sources)
            if says(source.values, path[:length])
        ][:1]
    return places[:_PLACES_MAX]


def _is_section(path: Sequence[str]) -> bool:
    return any(key.startswith(".".join(path) + ".") for key in _KNOWN_KEYS)
