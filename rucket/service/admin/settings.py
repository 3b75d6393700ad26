"""Reads and changes the `ADMIN_SETTINGS` of a bucket. The caller authorizes the request."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.buckets.configurations import Configuration, encode_configuration
from rucket.model.errors import InvalidArgument
from rucket.model.invalid_field import InvalidField
from rucket.service.s3.buckets import delete_configuration, existing_bucket, put_configuration
from rucket.service.s3.setting_rules import retry_if_overtaken
from rucket.validation.admin_settings import read_changes

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.buckets.admin_setting import AdminSetting
    from rucket.service.context import ServiceContext


def get_setting[T: Configuration](
    context: ServiceContext, setting: AdminSetting[T], bucket_name: str
) -> T | None:
    """Returns a bucket's document, or None if the bucket does not have the setting.

    Raises:
        NoSuchBucket: The bucket does not exist.
    """
    with context.index.snapshot() as snapshot:
        return setting.stored_in(existing_bucket(snapshot, bucket_name))


async def change_setting[T: Configuration](
    context: ServiceContext,
    setting: AdminSetting[T],
    bucket_name: str,
    changes: Mapping[str, object],
) -> None:
    """Changes the given fields, and keeps the other fields. None resets a field.

    Raises:
        NoSuchBucket: The bucket does not exist.
        InvalidArgument: A value is invalid.
        InvalidBucketState: A declared setting would be removed.
    """

    async def attempt() -> None:
        bucket = context.index.read(lambda snapshot: existing_bucket(snapshot, bucket_name))
        document = changed_document(setting, setting.stored_in(bucket), changes)
        if document is None:
            await delete_configuration(context, bucket, setting.name)
        else:
            await put_configuration(context, bucket, setting.name, encode_configuration(document))

    await retry_if_overtaken(attempt)


def changed_document[T: Configuration](
    setting: AdminSetting[T], stored: T | None, changes: Mapping[str, object]
) -> T | None:
    """Returns the document after a request's changes, or None if no field remains set.

    Raises:
        InvalidArgument: A value is invalid.
    """
    try:
        return read_changes(setting, stored, changes)
    except InvalidField as error:
        raise InvalidArgument(f"The request is invalid: {error}.") from None
