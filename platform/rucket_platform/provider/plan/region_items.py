"""Compares, reads and applies all items of one region. It never deletes an item."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any, Final

from rucket_platform.clients.connection import Connection
from rucket_platform.errors import PlatformError, ResourceRefused
from rucket_platform.provider.contents.bucket import BucketKind
from rucket_platform.provider.contents.bucket_routing import BucketRoutingKind
from rucket_platform.provider.contents.copy_key import CopyKeyKind
from rucket_platform.provider.contents.inventory import Inventory
from rucket_platform.provider.contents.user import UserKind
from rucket_platform.provider.contents.user_keys import UserKeysKind
from rucket_platform.provider.iam.group import IamGroupKind
from rucket_platform.provider.iam.oidc_provider import OidcProviderKind
from rucket_platform.provider.iam.policy import IamPolicyKind
from rucket_platform.provider.iam.role import IamRoleKind
from rucket_platform.provider.iam.user import IamUserKind
from rucket_platform.provider.plan.items import CANONICAL_ID_OF, Item, split_title
from rucket_platform.provider.plan.ledger import Entry, Kind
from rucket_platform.provider.plan.observation import copy_link
from rucket_platform.provider.properties import UNKNOWN, packed, unpacked
from rucket_platform.provider.shared_clients import sharing_clients

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    from rucket_platform.provider.guards.key_backup import SavedKeys
    from rucket_platform.provider.properties import Properties
    from rucket_platform.provider.resource_kind import ItemKind

# A role can wait for another role that its trust policy names.
_PARALLEL_ITEMS: Final = 32
# A read waits for nothing, and further threads would only compete for the interpreter.
_PARALLEL_READS: Final = 8


class RegionItems:
    """The items of a `Contents` or `Routing` resource. An object serves one request of the engine.

    Args:
        inputs: The inputs of the resource.
        state: The state of the resource, which this object copies and keeps up to date.
    """

    def __init__(self, inputs: Properties, state: Properties, saved_keys: SavedKeys) -> None:
        self._inputs = inputs
        self._states: dict[str, Properties] = dict(state.get("items") or {})
        self._applied = unpacked(state.get("applied"))
        # If the removal of a user is refused and reverted, the user must get the same keys. An
        # account and an IAM user can have the same name, so the keys are listed by title.
        self._former_keys: dict[str, list[dict[str, str]]] = dict(state.get("former_keys") or {})
        fields = inputs["connection"]
        connection = Connection(**fields) if isinstance(fields, dict) else None
        self._connection = connection

        def saved(user: Properties) -> list[dict[str, str]]:
            on_nodes = saved_keys.of({**user, "layouts": inputs.get("layouts") or []})
            titles = (item.named(user["user"]) for item in (Item.USER, Item.KEYS))
            return [*on_nodes, *(key for it in titles for key in self._former_keys.get(it, ()))]

        inventory = Inventory.of(connection)
        self._kinds: Mapping[Item, ItemKind] = {
            Item.POLICY: IamPolicyKind(connection),
            Item.OIDC_PROVIDER: OidcProviderKind(connection),
            Item.USER: IamUserKind(connection, saved),
            Item.ACCOUNT: UserKind(connection, inventory),
            Item.KEYS: UserKeysKind(connection, saved, inventory),
            Item.GROUP: IamGroupKind(connection),
            Item.ROLE: IamRoleKind(connection),
            Item.BUCKET: BucketKind(connection, inventory),
            Item.COPY_KEY: CopyKeyKind(connection),
            Item.ROUTING: BucketRoutingKind(connection),
        }

    @property
    def state(self) -> Properties:
        """The state of each item in `items`, and the inputs that produced it in `applied`."""
        return {
            "items": dict(self._states),
            "applied": packed(self._applied),
            "former_keys": dict(self._former_keys),
        }

    def differences(self) -> dict[str, list[str]]:
        """Return the changed fields of each item. A new or undeclared item has no fields."""
        declared = self._inputs["items"]
        found = {title: list[str]() for title in self._states.keys() ^ declared.keys()}
        for title in self._states.keys() & declared.keys():
            if fields := self._kind(title).diff(self._states[title], self._declared(title)):
                found[title] = sorted(fields)
        return found

    def predict(self) -> None:
        """Change the state as `apply` would, without asking the region."""
        self._forget_undeclared()
        for title in (each for item in Item for each in self._titles(item)):
            kind, state, inputs = self._kind(title), self._states.get(title), self._declared(title)
            if state is None or kind.diff(state, inputs):
                self._record(title, kind.preview(state or {}, inputs), inputs)

    def refresh(self) -> None:
        """Read the recorded items, and forget those that are gone."""

        def read(title: str) -> None:
            applied = self._applied[title]
            found = self._kind(title).read(_item_id(title), self._states[title], applied)
            if found is None:
                del self._states[title], self._applied[title]
            else:
                self._record(title, found.state, applied)

        with sharing_clients(self._connection):
            _for_each(list(self._states), read, _PARALLEL_READS)

    def apply(self) -> None:
        """Create and change the declared items. After a failure, `state` has the finished items.

        The region is read first, because its data may have been replaced since the refresh.
        """

        def write(title: str) -> None:
            kind, state, inputs = self._kind(title), self._states.get(title), self._declared(title)
            if state is None:
                _, state = kind.create(inputs)
            elif kind.diff(state, inputs):
                state = kind.update(_item_id(title), state, inputs)
            self._record(title, state, inputs)

        self._forget_undeclared()
        self.refresh()
        with sharing_clients(self._connection):
            for item in Item:
                _for_each(self._titles(item), write, _PARALLEL_ITEMS)

    def _forget_undeclared(self) -> None:
        for title in self._states.keys() - self._inputs["items"].keys():
            state = self._states.pop(title)
            del self._applied[title]
            if state.get("access_keys"):
                self._former_keys[title] = state["access_keys"]

    def forget_keys(self, is_managed: Callable[[str], bool]) -> None:
        """Drop the keys of the undeclared users that an earlier `up` has finished removing."""
        self._former_keys = {
            title: keys
            for title, keys in self._former_keys.items()
            if is_managed(split_title(title)[1])
        }

    def _record(self, title: str, state: Properties, inputs: Properties) -> None:
        self._states[title], self._applied[title] = _present(state), inputs

    def _titles(self, item: Item) -> list[str]:
        return [title for title in self._inputs["items"] if split_title(title)[0] is item]

    def _kind(self, title: str) -> ItemKind:
        return self._kinds[split_title(title)[0]]

    def _declared(self, title: str) -> Properties:
        inputs = _present(self._inputs["items"][title]) | dict(self._kind(title).desired)
        if split_title(title)[0] is Item.BUCKET:
            for key in inputs.keys() & {"acl", "policy"}:
                inputs[key] = self._with_canonical_ids(inputs[key])
        return inputs

    def _with_canonical_ids(self, value: Any) -> Any:
        if isinstance(value, list):
            return [self._with_canonical_ids(each) for each in value]
        if not isinstance(value, dict):
            return value
        if (user := value.get(CANONICAL_ID_OF)) is None:
            return {key: self._with_canonical_ids(each) for key, each in value.items()}
        if (account := self._states.get(Item.ACCOUNT.named(user))) is not None:
            return account["canonical_id"]
        return self._states.get(Item.USER.named(user), {}).get("user_id", UNKNOWN)


def _item_id(title: str) -> str:
    item, name = split_title(title)
    return copy_link(Entry(Kind.COPY_KEY, name)).access_key_id if item is Item.COPY_KEY else name


def _present(fields: Properties) -> Properties:
    return {key: value for key, value in fields.items() if value is not None}


def _for_each(titles: Iterable[str], work: Callable[[str], None], thread_count: int) -> None:
    """Work on the items in parallel, and report all failures together."""

    def attempt(title: str) -> str | None:
        try:
            work(title)
        except PlatformError as error:
            return f"{title}: {error}"
        return None

    with ThreadPoolExecutor(thread_count) as pool:
        if failures := [each for each in pool.map(attempt, titles) if each is not None]:
            raise ResourceRefused("\n".join(failures))
