"""A database in memory with a writer that a test drives one batch at a time."""

from rucket.database.local_copy import LocalCopy
from rucket.database.messages import Proposal
from rucket.database.preparation import Preparer
from rucket.ports.database import Status
from rucket.state.commands import encode_command
from tests.simulator.database import MemoryDatabase
from tests.unit.fakes import FakeIndex
from tests.unit.state.applied_log import FIRST_MS


class WrittenDatabase(MemoryDatabase):
    def __init__(self):
        super().__init__()
        mark = self.create(b"id", b"owner", Status.ACTIVE).mark
        self.local = FakeIndex()
        self.copy = LocalCopy(self.local, mark, lambda _: None, None)
        self.copy.replace(mark, {})
        self.change_writer()

    def change_writer(self):
        assert self.begin_term(self.head.mark, b"%d" % self.head.mark.term, "node")
        self.copy.advance(self.head.mark, [])
        self._preparer = Preparer(self, self.local)

    def write(self, *commands, first_sent_at=None):
        """Commits commands in as few batches as possible, and returns the outcomes by commit ID."""
        position = self.head.mark.position if first_sent_at is None else first_sent_at
        proposals, outcomes = {}, {}
        for each in commands:
            proposal = Proposal(each.commit_id, encode_command(each), position)
            proposals.setdefault(each.commit_id, proposal)
        while waiting := [it for it in proposals.values() if it.commit_id not in outcomes]:
            found, batch, rows = self._preparer.prepare(self.copy.mark, waiting, FIRST_MS)
            outcomes |= found
            if batch is not None:
                assert self.append(self.copy.mark, batch, rows)
                self.copy.advance(self.head.mark, [batch])
        return outcomes
