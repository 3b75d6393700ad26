"""Walks the fields of the stack models."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import get_args, get_origin

from rucket_platform.settings_file.stack_models import Section, Stack


def sections(model: type[Section] = Stack, path: str = "") -> Iterator[tuple[str, type[Section]]]:
    """Yield `model` and all its nested models, each with a path such as `regions[].nodes[]`."""
    yield path, model
    for name, field in model.model_fields.items():
        for suffix, nested in _models_in(field.annotation):
            yield from sections(nested, f"{path}.{name}{suffix}".removeprefix("."))


def field_paths() -> list[str]:
    """Return the path of every field that holds a value, such as `regions[].nodes[].port`."""
    return [
        f"{path}.{name}".removeprefix(".")
        for path, model in sections()
        for name, field in model.model_fields.items()
        if not any(_models_in(field.annotation))
    ]


def _models_in(annotation: object, suffix: str = "") -> Iterator[tuple[str, type[Section]]]:
    if isinstance(annotation, type) and issubclass(annotation, Section):
        yield suffix, annotation
    for argument in get_args(annotation):
        yield from _models_in(argument, "[]" if get_origin(annotation) is Sequence else suffix)
