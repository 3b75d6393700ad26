"""Loads settings from a file, the environment and the command line. Later sources take precedence.

The file is the argument of ``-c``, or else ``./rucket.toml`` or ``/etc/rucket/rucket.toml`` if
either exists. The variable ``RUCKET__SECTION__FIELD`` sets ``[section] field``. Each variable
counts as its own source. Sources are checked for unknown keys one at a time, so that an error can
name the line or variable.
"""

from __future__ import annotations

import difflib
import os
import re
import tomllib
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, get_args

from pydantic import BaseModel, ValidationError
from pydantic_settings import EnvSettingsSource
from pydantic_settings.exceptions import SettingsError

from rucket.config.root_key import with_existing_secret
from rucket.config.settings import ENVIRONMENT_DELIMITER, ENVIRONMENT_PREFIX, Settings
from rucket.config.tables.declare import DOCUMENT_KEYS
from rucket.config.text_files import parse_toml, read_text
from rucket.disk import file_status
from rucket.model.errors import ConfigurationError, OperatingError
from rucket.validation.units import syntax_hint

if TYPE_CHECKING:
    from pydantic_core import ErrorDetails

SETTINGS_FILES: Final = (Path("rucket.toml"), Path("/etc/rucket/rucket.toml"))

Values = Mapping[str, Any]
"""Unvalidated settings, nested by section and field name."""

LINES_MAX: Final = 2000
"""Line numbers are omitted for files above this limit, because the search takes quadratic time."""


@dataclass(frozen=True, slots=True)
class _Source:
    """A source of settings.

    Attributes:
        name: describes the source in error messages.
        values: the settings that the source provides.
        text: the content of the file, if the source is a file.
    """

    name: str
    values: Values
    text: str = ""

    def location(self, path: Sequence[str]) -> str:
        """Describes the location of the setting at `path` for an error message."""
        line = line_of(self.text, path) if self.text else None
        return self.name if line is None else f"{self.name}, line {line}"


def load_settings(
    file: Path | None,
    flags: Values,
    translated: Sequence[tuple[str, Values]] = (),
    defaults: Sequence[tuple[str, Values]] = (),
) -> Settings:
    """Loads and validates the server's settings.

    If `auth.secret_key` is not set, it receives the generated secret of a single server or a
    cluster. It stays empty if there is no such secret yet.

    Args:
        file: the file given on the command line, or None to search the default locations.
        flags: command line settings by section. A value of None means that the flag is absent.
        translated: further sources, each with its name for error messages. They override the file,
            and Rucket's own environment variables override them.
        defaults: like `translated`, but the file overrides them.

    Raises:
        ConfigurationError: a key is unknown or a value is invalid. The message names the key.
    """
    sources = (
        *(_Source(name, values) for name, values in defaults),
        _read_file(file),
        *(_Source(name, values) for name, values in translated),
        *_read_environment(),
        _Source("the command line", flags),
    )
    merged: dict[str, Any] = {}
    for source in sources:
        for path in _paths(source.values):
            _refuse_unknown(source, path)
        _merge(merged, source.values)
    try:
        settings = Settings(**merged)
    except ValidationError as error:
        raise ConfigurationError(
            "; ".join(_describe(details, sources) for details in error.errors(include_url=False))
        ) from None
    with suppress(OperatingError, OSError):  # A repair needs no key, and a start reports the error.
        return with_existing_secret(settings)
    return settings


def find_settings_file() -> Path | None:
    """Returns the first settings file that exists in the default locations.

    Raises:
        PermissionError: the directory of the system-wide settings file is not accessible.
    """
    return next(filter(_file_exists, SETTINGS_FILES), None)


def _read_file(file: Path | None) -> _Source:
    if file is None:
        file = find_settings_file()
        if file is None:
            return _Source("", {})
    text = read_text(file)
    return _Source(str(file), parse_toml(text, file), text)


def _file_exists(file: Path) -> bool:
    try:
        return file_status.is_file(file)
    except PermissionError as error:
        if file.is_absolute():
            raise PermissionError(
                f"you do not have permission to read {file}. Run the command with sudo, or as the "
                "server's user"
            ) from error
        return False  # the working directory may be unreadable, as under sudo -u


def _read_environment() -> list[_Source]:
    """Returns a source for each environment variable. A variable that sets a whole section comes
    before the variables that set individual fields of that section.
    """
    env_source = EnvSettingsSource(Settings)
    sources = []
    for variable in sorted(os.environ):
        if not variable.upper().startswith(ENVIRONMENT_PREFIX):  # case-insensitive, like pydantic
            continue
        name = f"the environment variable {variable}"
        path = variable[len(ENVIRONMENT_PREFIX) :].lower().split(ENVIRONMENT_DELIMITER)
        _refuse_unknown(_Source(name, {}), path)
        env_source.env_vars = {variable.lower(): os.environ[variable]}
        try:
            values = env_source()
        except SettingsError:
            raise ConfigurationError(
                f"{name}: {'.'.join(path)}: the value cannot be parsed. Lists must be written as "
                "JSON"
            ) from None
        sources.append(_Source(name, _strip_newlines(values)))
    return sources


def _strip_newlines(value: Any) -> Any:
    """Strips trailing newlines, which secrets often have when they are mounted from files."""
    if isinstance(value, str):
        return value.rstrip("\r\n")
    if isinstance(value, Mapping):
        return {name: _strip_newlines(child) for name, child in value.items()}
    return value


def _merge(into: dict[str, Any], values: Values) -> None:
    """Merges `values` into `into`. Tables are merged recursively, and other values are replaced."""
    for name, value in values.items():
        if isinstance(value, Mapping):
            child = into.setdefault(name, {})
            if isinstance(child, dict):
                _merge(child, value)
            else:
                into[name] = value
        elif value is not None:
            into[name] = value


def _paths(values: Values, prefix: tuple[str, ...] = ()) -> Iterator[tuple[str, ...]]:
    """Yields the path of every key. A table precedes its keys."""
    for name, value in values.items():
        path = (*prefix, name)
        yield path
        if ".".join(path) in _OPEN_TABLES:
            continue
        if isinstance(value, Mapping):
            yield from _paths(value, path)
        elif isinstance(value, list):
            for item in value:
                if isinstance(item, Mapping):
                    yield from _paths(item, path)


def _known_keys(model: type[BaseModel], prefix: str = "") -> Iterator[str]:
    """Yields all dotted keys, such as ``storage.wal.segment_size_bytes`` and
    ``auth.users.name``.
    """
    for name, field in model.model_fields.items():
        key = prefix + name
        yield key
        for kind in (field.annotation, *get_args(field.annotation)):
            if isinstance(kind, type) and issubclass(kind, BaseModel):
                yield from _known_keys(kind, f"{key}.")


_KNOWN_KEYS: Final = frozenset(_known_keys(Settings))
_OPEN_TABLES: Final = frozenset({"auth.issuers.group_map", "cluster.levels", *DOCUMENT_KEYS})
"""Tables with user-defined keys rather than fixed setting names.

The settings models validate these keys.
"""


_KEY: Final = re.compile(r"[a-z_]+(?:\.[a-z_]+)*")
_NUMBER_ERROR_TYPES: Final = frozenset(
    {"int_parsing", "int_type", "int_from_float", "float_parsing", "float_type"}
)
_LOCATIONS_MAX: Final = 2


def _refuse_unknown(source: _Source, path: Sequence[str]) -> None:
    """Raises an error if the key is not a known setting."""
    key = ".".join(path)
    if key in _KNOWN_KEYS:
        return
    nearest = _closest_key(path)
    hint = f"; did you mean {nearest}?" if nearest else ""
    raise ConfigurationError(f"{source.location(path)}: there is no setting {key}{hint}")


def _closest_key(path: Sequence[str]) -> str | None:
    """Returns the most similar known key, preferring keys in the same section."""
    section, field = ".".join(path[:-1]), path[-1]
    siblings = {
        key.rpartition(".")[2]: key for key in _KNOWN_KEYS if key.rpartition(".")[0] == section
    }
    keys_by_field = {key.rpartition(".")[2]: key for key in sorted(_KNOWN_KEYS)}
    for candidates in (siblings, keys_by_field):
        found = difflib.get_close_matches(field, candidates, n=1, cutoff=0.6)
        if found:
            return candidates[found[0]]
    return None


def _describe(details: ErrorDetails, sources: Sequence[_Source]) -> str:
    """Formats a validation error with the location of the setting.

    This function does not add the invalid value to the message, because it may be a secret. Some of
    Rucket's validators quote the value themselves, but never if it is secret.
    """
    path = [str(part) for part in details["loc"]]
    if details["type"] == "model_type":
        message = "expected a table, not a single value"
    else:
        message = details["msg"].removeprefix("Value error, ")
    if details["type"] in _NUMBER_ERROR_TYPES and (advice := syntax_hint(path[-1])):
        message = advice
    key = "".join(f"[{part}]" if part.isdecimal() else f".{part}" for part in path)
    locations = _locations(path, message, sources)
    return ": ".join(filter(None, (" and ".join(locations), key.removeprefix("."), message)))


def _locations(path: Sequence[str], message: str, sources: Sequence[_Source]) -> list[str]:
    """Returns the places where the invalid settings were set, for use in an error message.

    For conflicting settings, these are the locations of all settings that the message names.
    Otherwise, the result is the location of the value at `path` or of the list that contains it.
    """
    section = [part for part in path if not part.isdecimal()]
    mentioned_paths: list[list[str]] = []
    if not section or _is_section(section):
        words = [word.split(".") for word in _KEY.findall(message)]
        mentioned_paths += [word for word in words if ".".join(word) in _KNOWN_KEYS]
        mentioned_paths += [
            [*path, *word] for word in words if ".".join([*section, *word]) in _KNOWN_KEYS
        ]
    locations = []
    for key_path in mentioned_paths:
        source = next(
            (each for each in reversed(sources) if has_value_at(each.values, key_path)), None
        )
        if source is not None and source.location(key_path) not in locations:
            locations.append(source.location(key_path))
    for length in range(len(path), 0, -1):
        if locations:
            break
        locations += [
            source.location(path[:length])
            for source in reversed(sources)
            if has_value_at(source.values, path[:length])
        ][:1]
    return locations[:_LOCATIONS_MAX]


def _is_section(path: Sequence[str]) -> bool:
    return any(key.startswith(".".join(path) + ".") for key in _KNOWN_KEYS)


def line_of(text: str, path: Sequence[str]) -> int | None:
    """Returns the 1-based line on which the value at `path` starts, or None if it is not found.

    The TOML parser does not report positions. Instead, this function parses successively longer
    prefixes of the file. It finds the longest valid prefix that does not contain the setting, and
    the setting starts on the next line.

    Args:
        text: the content of the whole file.
        path: key names and list indexes. If an index is omitted, any list item matches.
    """
    lines = text.split("\n")
    if len(lines) > LINES_MAX:
        return None
    start = 0
    for count in range(1, len(lines) + 1):
        try:
            values = tomllib.loads("\n".join(lines[:count]))
        except ValueError, RecursionError:
            continue  # in the middle of a value
        if has_value_at(values, path):
            return start + 1
        start = count
    return None


def has_value_at(values: Any, path: Sequence[str]) -> bool:
    """Whether a value is set at `path`. A table that contains only None values counts as unset."""
    if not path:
        return _is_set(values)
    name, *rest = path
    if isinstance(values, Mapping):
        return name in values and has_value_at(values[name], rest)
    if isinstance(values, Sequence) and not isinstance(values, str | bytes):
        if name.isdecimal():
            return int(name) < len(values) and has_value_at(values[int(name)], rest)
        return any(has_value_at(value, path) for value in values)
    return False


def _is_set(value: Any) -> bool:
    if isinstance(value, Mapping):
        return not value or any(map(_is_set, value.values()))
    return value is not None
