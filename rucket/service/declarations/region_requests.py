"""Gives the commands of declarations a request, as the changes of clients have.

A declared grant then follows the earlier deletions of every region, and no unrelated backlog.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, override

from rucket.ports.commits import Commits
from rucket.service.geo.requests.change_kinds import changes_setting

if TYPE_CHECKING:
    from rucket.model.records import Record
    from rucket.service.context import ServiceContext
    from rucket.service.geo.requests.setting_changes import SettingChanges


class DeclaredChanges(Commits):
    """The `Commits` port of the declarations in a region.

    Args:
        is_restricting: Whether the commands only restrict access, and so wait for no region.
    """

    def __init__(
        self, commits: Commits, settings: SettingChanges, *, is_restricting: bool = False
    ) -> None:
        self._commits = commits
        self._settings = settings
        self._is_restricting = is_restricting

    def restricting(self) -> DeclaredChanges:
        """Returns the port for the commands that only restrict access."""
        return DeclaredChanges(self._commits, self._settings, is_restricting=True)

    @override
    async def commit(self, command: Record) -> Record:
        if not changes_setting(command):
            return await self._commits.commit(command)
        return await self._settings.commit_declared(command, is_restriction=self._is_restricting)

    @override
    async def sync(self) -> None:
        await self._commits.sync()

    @override
    async def ready(self) -> bool:
        return await self._commits.ready()


def for_restrictions(context: ServiceContext) -> ServiceContext:
    """Returns a context whose commands take effect without contacting another region."""
    if isinstance(context.commits, DeclaredChanges):
        return replace(context, commits=context.commits.restricting())
    return context
