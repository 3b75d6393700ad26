"""The kinds of IAM entities, and the requests that are the same for each kind."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from rucket.console.api import ApiError
from rucket.console.page import FormError
from rucket.console.revisions import require_revision

if TYPE_CHECKING:
    from collections.abc import Awaitable
    from xml.etree.ElementTree import Element

    from rucket.console.page import Page

Record = dict[str, str]
"""The text fields of an element in an IAM response."""

_PAGES_MAX: Final = 100


@dataclass(frozen=True, slots=True)
class EntityKind:
    """A kind of IAM entity: user, group, role or policy.

    Attributes:
        title: The singular name used in IAM's action and parameter names.
    """

    title: str
    plural: str
    icon: str
    description: str

    @property
    def noun(self) -> str:
        """The singular name of this kind, for use in messages."""
        return self.title.lower()

    @property
    def path(self) -> str:
        """The URL path of the list page.

        Entity names are passed in the query instead of the path, because ``..`` is a valid name and
        browsers would treat it as the parent directory in a path.
        """
        return f"/identity/{self.plural.lower()}"

    def selector(self, name: str) -> dict[str, Any]:
        """Returns the parameter that selects an entity. A policy is selected by its ARN."""
        return {"PolicyArn" if self.title == "Policy" else f"{self.title}Name": name}

    def url(self, page: Page, name: str) -> str:
        """Returns the URL of an entity's page."""
        return page.url(f"{self.path}/detail", name=name)


USER: Final = EntityKind(
    "User", "Users", "user", "People and applications with their own access keys."
)
GROUP: Final = EntityKind("Group", "Groups", "users", "Sets of users that share the same policies.")
ROLE: Final = EntityKind(
    "Role", "Roles", "id-card", "Permissions that users and services assume temporarily."
)
POLICY: Final = EntityKind(
    "Policy", "Policies", "scroll-text", "Permissions that you attach to users, groups and roles."
)


class Outcome(NamedTuple):
    """The content of one card, or the reason why the user may not see it."""

    value: Any
    error: ApiError | None


async def attempt[T](request: Awaitable[T]) -> Outcome:
    """Awaits a request and catches AccessDenied, so the rest of the page can still be shown."""
    try:
        return Outcome(await request, None)
    except ApiError as error:
        if error.code != "AccessDenied":
            raise
        return Outcome(None, error)


def entity_name(page: Page) -> str:
    """Returns the name of the entity that a request is about.

    Raises:
        FormError: The name is missing. Without a name, IAM would apply the request to the signed-in
            user.
    """
    name: str = page.query.get("name", "")
    if not name:
        raise FormError(
            "The URL does not specify which item to open. Return to the list and choose an item."
        )
    return name


def record_of(element: Element) -> Record:
    """Converts an element to a dictionary.

    If the element contains only text, that text is stored under the key ``""``.
    """
    if not len(element):
        return {"": element.text or ""}
    return {child.tag: child.text or "" for child in element.iter() if not len(child)}


def records_in(result: Element, name: str) -> list[Record]:
    """Returns the members of a list in a response."""
    return [record_of(member) for member in result.iterfind(f"{name}/member")]


async def all_records(page: Page, action: str, name: str, **parameters: Any) -> list[Record]:
    """Returns the members of a paginated list, reading at most 100 pages."""
    records: list[Record] = []
    marker = None
    for _ in range(_PAGES_MAX):
        result = await page.api.iam(action, Marker=marker, **parameters)
        records += records_in(result, name)
        if not (marker := result.findtext("Marker")):
            break
    return records


def details_text(entity: Element | None) -> str:
    """Returns the tags and the boundary of a user or role, as the text of a revision."""
    if entity is None:
        return ""
    return ascii((records_in(entity, "Tags"), entity.findtext(".//PermissionsBoundaryArn")))


async def require_unchanged_details(page: Page, kind: EntityKind, revision: str) -> None:
    """Checks that a new tag or boundary replaces nothing that the page did not show."""
    request = page.api.iam(f"Get{kind.title}", **kind.selector(entity_name(page)))
    result, _ = await attempt(request)
    require_revision(details_text(None if result is None else result.find(kind.title)), revision)
