"""The declaration of a bucket setting that the admin API manages, because S3 has no such setting.

The admin routes and their actions, the commands, the keys of ``[declare]`` and of stack files, and
the reference pages are all derived from the `ADMIN_SETTINGS` in `rucket.model.bucket_settings`.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING, Any, Literal, get_args, get_origin, get_type_hints

import msgspec

from rucket.model.access_effect import AccessEffect
from rucket.model.buckets.configurations import Configuration, decode_configuration
from rucket.model.errors import CorruptionError, UnknownFormatError

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo


@dataclass(frozen=True, slots=True)
class Exposed:
    """Annotates a field of a setting's document with what users see.

    Attributes:
        description: Complete sentences for the help and the reference pages.
        key: The name in ``[declare]`` and stack files. The default is the field's name.
        option: The option of the command. A field without an option is a required argument.
        requires: The name of another field, and the value that this field needs it to have.
    """

    description: str
    key: str = ""
    option: str = ""
    requires: tuple[str, str] | None = None


@dataclass(frozen=True, slots=True)
class SettingField:
    """A field of a setting. See `Exposed` for the attributes of the same names.

    Attributes:
        name: The name in the document and in the admin API.
        kind: `int` for an optional limit, `str` for a choice, or `bool` for a switch.
        values: The valid numbers of a limit, or the words of a choice.
    """

    name: str
    key: str
    option: str
    description: str
    requires: tuple[str, str] | None
    kind: type[int | str | bool]
    values: range | tuple[str, ...]

    @property
    def absent(self) -> Literal[False] | None:
        """The value of the field if it is not set."""
        return False if self.kind is bool else None

    @property
    def is_size(self) -> bool:
        """Whether users can write the value with a unit, as in ``50MiB``."""
        return self.kind is int and self.name.endswith(("_bytes", "_bytes_per_s"))

    @property
    def metavar(self) -> str:
        """The placeholder for the value in a command."""
        if self.kind is int:
            return "SIZE" if self.is_size else "N"
        return self.name.upper()


@dataclass(frozen=True, kw_only=True)
class AdminSetting[T: Configuration]:
    """A setting with a document of type `T`, each field of which is annotated with `Exposed`.

    Attributes:
        name: The key in `BucketInfo.configurations`, and the end of the route's path.
        noun: What messages call the setting.
        command: The name of the group in ``rucket admin``.
        summary: The help of that group.
        table: The mapping that holds the fields in ``[declare]`` and stack files. By default, they
            are keys of the bucket itself.
        unreadable: The value of a document that this release cannot decode. The document may have
            come from another region, and it must not fail requests or stop the state machine.
        since_version, effect: See `rucket.model.bucket_settings.BucketSetting`.
    """

    name: str
    document: type[T]
    noun: str
    command: str
    summary: str
    table: str = ""
    unreadable: T | None = None
    since_version: int = 0
    effect: AccessEffect = AccessEffect.NONE

    @cached_property
    def fields(self) -> tuple[SettingField, ...]:
        """The fields of the document, in order."""
        hints = get_type_hints(self.document, include_extras=True)
        return tuple(_field(name, hints[name]) for name in self.document.__struct_fields__)

    def action(self, verb: Literal["Get", "Set"], holder: str = "Bucket") -> str:
        """Returns an action such as ``admin:SetBucketRateLimits``."""
        return f"admin:{verb}{holder}{self.name.title().replace('-', '')}"

    def stored_in(self, bucket: BucketInfo) -> T | None:
        """Returns a bucket's document, or None if the bucket does not have the setting."""
        stored = bucket.configurations.get(self.name)
        if stored is None:
            return None
        try:
            return decode_configuration(self.document, stored)
        except CorruptionError, UnknownFormatError:
            return self.unreadable

    def values_of(self, document: T | None) -> dict[str, Any]:
        """Returns the value of every field by its name."""
        return {each.name: getattr(document, each.name, each.absent) for each in self.fields}


def _field(name: str, annotation: Any) -> SettingField:
    declared, exposed = get_args(annotation)
    if type(None) in get_args(declared):
        declared = get_args(declared)[0]
    kind: type[int | str | bool]
    values: range | tuple[str, ...]
    if declared is bool:
        kind, values = bool, ()
    elif get_origin(declared) is Literal:
        kind, values = str, get_args(declared)
    else:
        kind, bounds = get_args(declared)
        assert kind is int, name
        assert isinstance(bounds, msgspec.Meta), name
        values = range(int(bounds.ge or 0), int(bounds.le or 0) + 1)
    key = exposed.key or name
    return SettingField(
        name, key, exposed.option, exposed.description, exposed.requires, kind, values
    )
