"""Matches policy patterns that contain ``*``, ``?`` and variables.

``*`` matches any string and ``?`` matches a single character. ``${aws:username}`` expands to the
request's value for that key, and ``${aws:username, 'nobody'}`` adds a default. ``${*}``, ``${?}``
and ``${$}`` are the literal characters. A variable's value is matched literally, even if it
contains wildcards.

After each ``*``, the first match is always the correct choice, so the matcher never backtracks. The
cost is at most the pattern length times the string length.

Source: IAM User Guide, "IAM policy elements: Variables and tags".
"""

from __future__ import annotations

import re
from functools import lru_cache
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable

    Lookup = Callable[[str], str | None]

_SPECIAL = re.compile(r"\$\{([^}]*)\}|([*?])")
_DEFAULT = re.compile(r"\s*,\s*'([^']*)'\s*$")
_ANY = "*"
_LITERALS = frozenset("*?$")
_CACHED_RUNS_MAX = 1024


class _Variable(NamedTuple):
    name: str
    default: str | None


_Token = str | _Variable | None
"""A literal string, a variable, or None for a ``?``."""


class _Run(NamedTuple):
    """A subpattern between two ``*`` wildcards, stored as literal strings and their offsets."""

    texts: tuple[tuple[int, str], ...]
    size: int  # In characters.

    def matches_at(self, text: str, position: int) -> bool:
        """Returns whether this subpattern matches `text` at `position`."""
        return position + self.size <= len(text) and all(
            text.startswith(token, position + offset) for offset, token in self.texts
        )

    def find(self, text: str, position: int) -> int:
        """Returns the first offset at or after `position` where this subpattern matches, or -1."""
        if len(self.texts) > 1:
            found = _compile(self).search(text, position)
            return -1 if found is None else found.start()
        if self.texts:
            offset, token = self.texts[0]
            found_at = text.find(token, position + offset)
            if found_at < 0:
                return -1
            position = found_at - offset
        return position if position + self.size <= len(text) else -1


@lru_cache(maxsize=_CACHED_RUNS_MAX)
def _compile(run: _Run) -> re.Pattern[str]:
    """Compiles a regular expression for a subpattern that has ``?`` between its literals."""
    expression, position = "", 0
    for offset, token in run.texts:
        expression += "." * (offset - position) + re.escape(token)
        position = offset + len(token)
    return re.compile(expression + "." * (run.size - position), re.DOTALL)


class Pattern:
    """A compiled pattern.

    Args:
        has_variables: Whether ``${`` starts a variable. Policies of version 2008-10-17 have no
            variables.
        has_wildcards: Whether ``*`` and ``?`` are wildcards.
        ignores_case: Whether matching is case-insensitive.
    """

    __slots__ = ("_ignores_case", "_is_prefix", "_prefix", "_runs", "_tokens")

    def __init__(
        self,
        text: str,
        *,
        has_variables: bool = True,
        has_wildcards: bool = True,
        ignores_case: bool = False,
    ) -> None:
        self._ignores_case = ignores_case
        self._tokens: list[list[_Token]] = [[]]
        position = 0
        for special in _SPECIAL.finditer(text):
            variable, wildcard = special.groups()
            if not (has_wildcards if variable is None else has_variables):
                continue
            self._add(text[position : special.start()])
            position = special.end()
            if wildcard == _ANY:
                self._tokens.append([])
            elif wildcard is not None:
                self._tokens[-1].append(None)
            elif variable in _LITERALS:
                self._add(variable)
            else:
                default = _DEFAULT.search(variable)
                name = variable[: default.start()] if default else variable
                self._tokens[-1].append(_Variable(name.strip(), default[1] if default else None))
        self._add(text[position:])
        first = self._tokens[0][0] if self._tokens[0] else None
        self._prefix = first if isinstance(first, str) else ""
        if ignores_case:
            self._prefix = self._prefix.lower()
        is_fixed = not any(isinstance(token, _Variable) for run in self._tokens for token in run)
        self._runs = [self._run(tokens, None) for tokens in self._tokens] if is_fixed else None
        # A fast path for prefix patterns such as bucket/*, which are the most common.
        self._is_prefix = len(self._tokens) == 2 and self._tokens == [  # noqa: PLR2004 - the two sides of a single `*`
            [self._prefix] if self._prefix else [],
            [],
        ]

    def _add(self, text: str) -> None:
        if text:
            self._tokens[-1].append(text)

    @property
    def prefix(self) -> str:
        """The literal prefix shared by all matches of a case-sensitive pattern."""
        return self._prefix

    @property
    def is_literal(self) -> bool:
        """Whether the pattern matches only `prefix`."""
        return self._tokens == [[self._prefix]]

    def contains(self, text: str) -> bool:
        """Returns whether a literal part of the pattern contains `text`."""
        return any(isinstance(each, str) and text in each for run in self._tokens for each in run)

    @property
    def is_prefix(self) -> bool:
        """Whether the pattern matches every string that starts with `prefix`."""
        return self._is_prefix

    def can_match_bucket(self, text: str) -> bool:
        """Returns whether the pattern can match a resource in the bucket named `text`.

        Variables are assumed to match anything.
        """
        first = self._tokens[0]
        literal = "".join(token for token in first if isinstance(token, str))
        if None in first or any(isinstance(token, _Variable) for token in first):
            return True
        if len(self._tokens) == 1:
            return literal == text or literal.startswith(f"{text}/")
        return literal.startswith(f"{text}/") or text.startswith(literal)

    def matches(self, text: str, find: Lookup | None = None) -> bool:
        """Returns whether all of `text` matches the pattern, using `find` to resolve variables.

        If a variable cannot be resolved, nothing matches.
        """
        if self._ignores_case:
            text = text.lower()
        if not text.startswith(self._prefix):
            return False  # This check rejects most candidates.
        if self._is_prefix:
            return True
        runs = self._runs
        if runs is None:
            runs = []
            for tokens in self._tokens:
                run = self._run(tokens, find)
                if run is None:
                    return False
                runs.append(run)
        first, last = runs[0], runs[-1]
        if first is None or last is None or not first.matches_at(text, 0):
            return False
        if len(runs) == 1:
            return first.size == len(text)
        position = first.size
        for run in runs[1:-1]:
            assert run is not None
            found_at = run.find(text, position)
            if found_at < 0:
                return False
            position = found_at + run.size
        end = len(text) - last.size
        return end >= position and last.matches_at(text, end)

    def example(self, prefix: str, filler: str, find: Lookup | None = None) -> str | None:
        """Returns a match that starts with `prefix`, or None if there is no such match.

        Args:
            filler: The character that takes the place of each wildcard.
        """
        texts = []
        for tokens in self._tokens:
            run = self._run(tokens, find)
            if run is None:
                return None
            text = ""
            for offset, token in run.texts:
                text = text.ljust(offset, filler) + token
            texts.append(text.ljust(run.size, filler))
        texts[0] = prefix + texts[0][len(prefix) :]
        example = filler.join(texts)
        return example if self.matches(example, find) else None

    def _run(self, tokens: list[_Token], find: Lookup | None) -> _Run | None:
        """Builds the part of a pattern between two ``*`` wildcards, with its variables resolved.

        Returns None if a variable has no value.
        """
        texts: list[tuple[int, str]] = []
        position, text = 0, ""
        for token in tokens:
            if token is None:
                if text:
                    texts.append((position - len(text), text))
                position, text = position + 1, ""
                continue
            value = token if isinstance(token, str) else _value(token, find)
            if value is None:
                return None
            value = value.lower() if self._ignores_case else value
            position, text = position + len(value), text + value
        if text:
            texts.append((position - len(text), text))
        return _Run(tuple(texts), position)


def _value(variable: _Variable, find: Lookup | None) -> str | None:
    value = None if find is None else find(variable.name)
    return variable.default if value is None else value
