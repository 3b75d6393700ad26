"""Lists and edits configurations that consist of rules, such as lifecycle and CORS.

Saving a rule leaves all other rules exactly as they were read. A rule is offered in a form only if
submitting the unchanged form would reproduce the rule. Other rules are edited as XML.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from rucket.console.page import FormError
from rucket.console.pages.buckets.frame import (
    redirect_after_save,
    render_setting,
    validate_whole_number,
    with_settings_layout,
)
from rucket.console.pages.buckets.xml_text import leaves, node, serialize
from rucket.console.sections import PageRoute, get, post

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable, Mapping
    from xml.etree.ElementTree import Element

    from starlette.responses import Response

    from rucket.console.page import Page
    from rucket.console.pages.buckets.stored import StoredConfiguration, Subresource

Fields = dict[str, str]
"""The values of a rule's form. A field with several values has one value per line."""

_PAGE_SIZE: Final = 50


class Row(NamedTuple):
    """A rule as displayed in the rule list."""

    position: int
    rule: Element
    fields: Fields
    fits_form: bool


def lines(text: str) -> list[str]:
    """Splits a multi-value field into its values."""
    return [line.strip() for line in text.split("\n") if line.strip()]


async def _no_choices(_page: Page) -> Mapping[str, Any]:
    return {}


@dataclass(frozen=True, slots=True)
class RuleEditor:
    """The pages for one kind of rule.

    Attributes:
        to_fields: Converts a rule to form values, ignoring what the form cannot show.
        from_fields: Converts form values to a rule, or raises `FormError`.
        multiline: The fields that have several values.
        defaults: The form values of a new rule.
        normalize: Converts a rule's XML paths and text values to a canonical form.
        parsers: Correct or refuse the fields that the user has changed. The arguments are the
            text, the field's name and the bucket's name.
        choices: Loads the options for the form, such as storage classes.
    """

    setting: str
    subresource: Subresource
    to_fields: Callable[[Element], Fields]
    from_fields: Callable[[Fields], Element]
    multiline: frozenset[str]
    defaults: Fields
    parsers: Mapping[str, Callable[[str, str, str], str]]
    normalize: Callable[[Iterable[tuple[str, str]]], Iterable[tuple[str, str]]] = list
    choices: Callable[[Page], Awaitable[Mapping[str, Any]]] = _no_choices

    def routes(self) -> list[PageRoute]:
        """Returns the routes for the rule list and the rule form."""
        path = f"/buckets/{{bucket}}/settings/{self.setting}"
        return [
            get(path, with_settings_layout(self.setting, self._show_list)),
            get(f"{path}/rule", with_settings_layout(self.setting, self._show_form)),
            post(f"{path}/rule", self._save),
            post(f"{path}/rule/delete", self._remove),
        ]

    def fits_form(self, rule: Element) -> bool:
        """Returns whether the form can show every part of a rule."""
        # Browsers remove line breaks from single-line fields.
        submitted = {
            name: text.replace("\r", "").replace("\n", "\n" if name in self.multiline else "")
            for name, text in self.to_fields(rule).items()
        }
        try:
            rebuilt = self.from_fields(submitted)
        except FormError:
            return False
        before, after = (sorted(self.normalize(leaves(each))) for each in (rule, rebuilt))
        return rebuilt.tag == rule.tag and before == after

    async def _show_list(self, page: Page) -> Response:
        stored = await self.subresource.load(page)
        rules = list(stored.xml)
        start = int(validate_whole_number(page.query.get("start", ""), "start") or 0)
        stop, path = start + _PAGE_SIZE, f"/buckets/{page.params['bucket']}/settings/{self.setting}"
        return render_setting(
            page,
            self.setting,
            self.setting,
            rows=[
                Row(position, rule, self.to_fields(rule), self.fits_form(rule))
                for position, rule in enumerate(rules[start:stop], start)
            ],
            stored=stored,
            next_url=page.url(path, start=stop) if stop < len(rules) else "",
            first_url=page.url(path) if start else "",
        )

    async def _show_form(self, page: Page) -> Response:
        stored = await self._load_for(page, page.query.get("revision", ""))
        rules = list(stored.xml)
        position = self._position(page.query.get("position", ""), rules, is_edited=True)
        blank = self.to_fields(node("Rule")) | self.defaults
        return render_setting(
            page,
            self.setting,
            f"{self.setting}_rule",
            fields=blank if position is None else self.to_fields(rules[position]),
            position=position,
            stored=stored,
            **await self.choices(page),
        )

    async def _save(self, page: Page) -> Response:
        form = await page.form()
        names = self.to_fields(node("Rule"))
        fields = {name: "\n".join(form.getlist(name)).replace("\r", "") for name in names}
        text = form.get("position", "")
        # A new rule cannot overwrite anything, so other changes in the meantime do not matter.
        stored = await self._load_for(page, (form.get("revision") or "missing") if text else "")
        rules = list(stored.xml)
        position = self._position(text, rules, is_edited=True)
        unchanged = names if position is None else self.to_fields(rules[position])
        for name, parse in self.parsers.items():
            if fields[name] != unchanged[name]:
                fields[name] = parse(fields[name], name, page.params["bucket"])
        rule = self.from_fields(fields)
        if position is None:
            rules.append(rule)
        else:
            rules[position] = rule
        await stored.replace(page, serialize(node(self.subresource.root, *rules)))
        return redirect_after_save(page, self.setting, "Saved the rule.")

    async def _remove(self, page: Page) -> Response:
        stored = await self.subresource.load_unchanged(page, page.query.get("revision", ""))
        rules = list(stored.xml)
        position = self._position(page.query.get("position", ""), rules, is_edited=False)
        if position is None:
            raise FormError("Choose the rule to delete.")
        del rules[position]
        if rules:
            await stored.replace(page, serialize(node(self.subresource.root, *rules)))
        else:
            await stored.remove(page)
        return redirect_after_save(page, self.setting, "Deleted the rule.")

    async def _load_for(self, page: Page, revision: str) -> StoredConfiguration:
        if revision:
            return await self.subresource.load_unchanged(page, revision)
        return await self.subresource.load(page)

    def _position(self, text: str, rules: list[Element], *, is_edited: bool) -> int | None:
        """Returns the position of an existing rule, or None for a new rule."""
        if not validate_whole_number(text, "The rule's position"):
            return None
        if int(text) >= len(rules):
            raise FormError("This rule no longer exists. Reload the list of rules.")
        if is_edited and not self.fits_form(rules[int(text)]):
            raise FormError("The form cannot show every part of this rule. Edit it as XML instead.")
        return int(text)
