"""Walks the fields of the stack models."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, get_args, get_origin

from rucket_platform.settings_file.stack_models import (
    CONVERTED,
    Bucket,
    Endpoint,
    Notification,
    Stack,
)
from rucket_platform.settings_file.stack_values import Section
from rucket_platform.topology.change_classes import Change
from rucket_platform.topology.model import BUCKET_SETTINGS, ROUTING_SETTINGS

if TYPE_CHECKING:
    from pydantic.fields import FieldInfo


def sections(model: type[Section] = Stack, path: str = "") -> Iterator[tuple[str, type[Section]]]:
    """Yield `model` and all its nested models, each with a path such as `regions[].nodes[]`."""
    yield path, model
    for name, field in model.model_fields.items():
        for suffix, nested in _models_in(field.annotation):
            yield from sections(nested, f"{path}.{name}{suffix}".removeprefix("."))


def field_changes(
    model: type[Section] = Stack, parent: str = "", inherited: Sequence[Change] = ()
) -> dict[str, Sequence[Change]]:
    """Return the effects of changing each field that holds a value, by a path such as `tls.key`."""
    found: dict[str, Sequence[Change]] = {}
    for name, field in model.model_fields.items():
        changes = [each for each in field.metadata if isinstance(each, Change)] or inherited
        if nested := next(_models_in(field.annotation), None):
            found |= field_changes(nested[1], f"{parent}{name}{nested[0]}.", changes)
        else:
            found[parent + name] = changes
    return found


def topology_sections() -> Iterator[tuple[type[Section], dict[str, FieldInfo]]]:
    """Yield the models that the topology has too, with the fields that keep their form there."""
    for model in dict.fromkeys(model for _, model in sections()):
        if model.__module__ != Stack.__module__ or model in (Endpoint, Notification):
            continue
        settings = (*BUCKET_SETTINGS, *ROUTING_SETTINGS) if model is Bucket else ()
        fields = model.model_fields.items()
        yield (
            model,
            {
                name: it
                for name, it in fields
                if name not in settings and CONVERTED not in it.metadata
            },
        )


def _models_in(annotation: object, suffix: str = "") -> Iterator[tuple[str, type[Section]]]:
    if isinstance(annotation, type) and issubclass(annotation, Section):
        yield suffix, annotation
    for argument in get_args(annotation):
        yield from _models_in(argument, "[]" if get_origin(annotation) is Sequence else suffix)
