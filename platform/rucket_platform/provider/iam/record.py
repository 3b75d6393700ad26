"""The common life cycle of IAM groups, roles, managed policies and OIDC providers.

A stack manages every attribute of a record that it created, so an update also reverts changes that
were made by hand. A stack never changes or deletes a record that it did not create.
"""

from __future__ import annotations

from abc import abstractmethod
from typing import TYPE_CHECKING, Any

from rucket_platform.clients.iam import IamClient
from rucket_platform.errors import AdminApiError, ResourceRefused, ServerUnreachable
from rucket_platform.provider.properties import UNKNOWN, Properties
from rucket_platform.provider.resource_kind import (
    Effect,
    ItemKind,
    ReadResult,
    changed,
)
from rucket_platform.provider.shared_clients import client_for
from rucket_platform.topology import IAM_PATH

if TYPE_CHECKING:
    from collections.abc import Mapping
    from contextlib import AbstractContextManager

    from rucket_platform.clients.connection import Connection


def require_managed(title: str, name: str, stored_name: str, *, is_managed: bool) -> None:
    """Raise an error unless the existing record was created by a stack and has this exact name."""
    if not is_managed:
        raise unmanaged_error(title, name)
    if stored_name != name:
        # The engine would adopt the record under the new name, and delete it under the old name.
        raise ResourceRefused(
            f"the {title} name {name} differs only in case from the existing name {stored_name}, "
            "so it cannot be renamed in place. To change the name, remove the entry from the "
            "stack file, run `up`, and then add the entry with the new name."
        )


def unmanaged_error(title: str, name: str) -> ResourceRefused:
    """Return the error for an existing record that was not created by a stack."""
    return ResourceRefused(
        f"{title} {name} already exists and was not created by a stack. Delete it, or choose "
        "another name."
    )


class IamRecordKind(ItemKind):
    """IAM records of one type, in the region of a connection.

    Attributes:
        title: The type's name in messages.
        key: The input that holds the record's name, which is also the resource's ID.
        name_field: The field that holds the name in IAM responses.
    """

    title: str
    key: str
    name_field: str

    def __init__(self, connection: Connection | None) -> None:
        self._connection = connection

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Replace the record if its name changes, and update everything else in place."""
        return {
            key: Effect.REPLACE if key == self.key else Effect.UPDATE
            for key in changed(self.inputs, state, inputs)
        }

    def preview(self, state: Properties, inputs: Properties) -> Properties:
        """Predict the state. The ARN is unknown until the record has been created."""
        return {**inputs, "arn": state.get("arn", UNKNOWN)}

    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Create the record, or adopt a record that remains from an earlier deployment."""
        return inputs[self.key], self.update(inputs[self.key], {}, inputs)

    def read(self, resource_id: str, state: Properties, inputs: Properties) -> ReadResult | None:
        """Read the record. If the region is down, keep the recorded state."""
        try:
            with self._iam() as iam:
                if (record := self.find_managed(iam, resource_id)) is None:
                    return None
                observed = {self.key: resource_id, **self._observe(iam, record, inputs)}
        except ServerUnreachable:
            if not state:
                raise
            return ReadResult(state, inputs)
        return ReadResult({**observed, "arn": record["Arn"]}, inputs or observed)

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Create the record if it is missing, and apply the inputs."""
        del state
        with self._iam() as iam:
            record = self._find(iam, resource_id)
            if record is None:
                try:
                    record = self._create(iam, inputs)
                except AdminApiError as error:
                    if error.code == "EntityAlreadyExists":
                        raise unmanaged_error(self.title, resource_id) from error
                    raise
            name = record[self.name_field]
            require_managed(self.title, resource_id, name, is_managed=self._is_managed(record))
            self._apply(iam, record, inputs)
        return {**inputs, "arn": record["Arn"]}

    def delete(self, resource_id: str, state: Properties) -> None:
        """Delete the record, unless it has since been recreated outside a stack."""
        del state
        with self._iam() as iam:
            if (record := self.find_managed(iam, resource_id)) is not None:
                self._delete(iam, record)

    def find_managed(self, iam: IamClient, name: str) -> Properties | None:
        """Return IAM's description of the record, unless it is absent or no stack created it."""
        record = self._find(iam, name)
        return record if record is not None and self._is_managed(record) else None

    def describe(self, iam: IamClient, record: Properties) -> Properties:
        """Return the attributes of a record as the fields of a stack file."""
        return self._observe(iam, record, {})

    def _iam(self) -> AbstractContextManager[IamClient]:
        return client_for(IamClient, self._connection)

    def _is_managed(self, record: Mapping[str, Any]) -> bool:
        return bool(record["Path"] == IAM_PATH)

    @abstractmethod
    def _find(self, iam: IamClient, name: str) -> Properties | None:
        """Return IAM's description of the record, or None if it does not exist."""

    @abstractmethod
    def _create(self, iam: IamClient, inputs: Properties) -> Properties:
        """Create the record, mark it as created by a stack, and return IAM's description of it."""

    @abstractmethod
    def _observe(self, iam: IamClient, record: Properties, inputs: Properties) -> Properties:
        """Return the record's attributes as resource inputs."""

    @abstractmethod
    def _apply(self, iam: IamClient, record: Properties, inputs: Properties) -> None:
        """Change the attributes that differ from the inputs."""

    @abstractmethod
    def _delete(self, iam: IamClient, record: Properties) -> None:
        """Delete the record, after removing any dependencies that would block its deletion."""
