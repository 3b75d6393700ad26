"""Formats policy documents for the editor, and checks the syntax of submitted ones."""

from __future__ import annotations

import json

import msgspec

from rucket.console.page import FormError


def for_editing(text: str) -> str:
    """Indents a policy that is written on one line. Other policies keep their author's layout."""
    if not text or "\n" in text.strip():
        return text
    try:
        return msgspec.json.format(text, indent=2)
    except msgspec.DecodeError:
        return text


def compact(text: str) -> str:
    """Removes the whitespace from a valid JSON document."""
    return msgspec.json.format(text, indent=-1)


def submitted_policy(text: str) -> str:
    """Checks that the text submitted from a policy editor is a JSON object, and returns the text.

    Raises:
        FormError: The text is not a JSON object. The message gives the position of the error.
    """
    text = text.replace("\r\n", "\n").rstrip()
    if not text:
        raise FormError("The policy is empty. Enter a policy, or add a statement from a template.")
    try:
        document = json.loads(text)
        msgspec.json.decode(text)  # The standard library also accepts NaN and lone surrogates.
    except json.JSONDecodeError as error:
        raise FormError(
            f"The JSON is invalid at line {error.lineno}, column {error.colno}: {error.msg}."
        ) from error
    except (ValueError, RecursionError, msgspec.DecodeError) as error:
        raise FormError(
            "The policy is not valid JSON. Check it for invalid values and excessive nesting."
        ) from error
    if not isinstance(document, dict):
        raise FormError("A policy must be a JSON object with a Statement list.")
    return text.lstrip()
