"""The format of the tables follows the cluster version."""

import asyncio

from rucket.ports.database import DatabaseUnavailableError
from rucket.state.commands import RaiseClusterVersion
from rucket.upgrade.database_tables import migrate_tables
from tests.unit.database.written_database import WrittenDatabase
from tests.unit.state.applied_log import an_id


def test_a_failed_step_is_repeated_and_the_format_waits_for_the_upgrade_of_the_rows():
    database, formats, errors = WrittenDatabase(), [], [DatabaseUnavailableError("locked")]

    def migrate():
        if errors:
            raise errors.pop()

    class Tasks:
        run_blocking = staticmethod(asyncio.to_thread)

        async def sleep(self, _):
            formats.append(database.head.format_version)
            database.write(RaiseClusterVersion(an_id(len(formats)), 6 + len(formats)))

    database.migrate = migrate
    asyncio.run(migrate_tables(database, database.local, Tasks()))

    assert (errors, formats, database.head.format_version) == ([], [1, 1, 1], 2)
