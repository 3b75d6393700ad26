"""Runs `rucket` with counters of disk reads, index rows and messages for each background job.

Each child process saves its counters in the directory that the first argument names. Work outside
the jobs is counted under the name `OTHER`.
"""

import contextvars
import json
import os
import sys
import threading
import time
from collections import Counter
from contextlib import suppress
from functools import partial
from pathlib import Path

from rucket.cli.main import main
from rucket.disk.guarded_disk import GuardedDisk
from rucket.disk.os_file import OsFile
from rucket.jobs.reclaiming import missed_deletions
from rucket.jobs.runner import Runner
from rucket.net.clients.http_client import Connection
from rucket.net.cluster.link_client import PeerLink
from rucket.net.commits.remote_commits import RemoteCommits
from rucket.runtime.system_threads import SystemThreads
from rucket.runtime.worker_threads import WorkerThreads
from rucket.store.index.sqlite_rows import SqliteRows

OTHER = "other work"
KINDS = READS, ROWS, MESSAGES = "reads", "rows", "messages"
SAVE_INTERVAL_S = 0.2

_job = contextvars.ContextVar("job", default=OTHER)
_is_listing = contextvars.ContextVar("is_listing", default=False)
_counts = Counter()
_unstarted = []


def read_counts(directory):
    """Returns the sums of all processes, including those that have ended, by job and kind."""
    total = Counter()
    for path in directory.glob("*.json"):
        total.update({(job, kind): count for job, kind, count in json.loads(path.read_text())})
    return total


def _count(owner, name, kind, size_of=lambda _: 1):
    method = getattr(owner, name)

    def counted(*arguments, **options):
        result = method(*arguments, **options)
        if not _is_listing.get():
            _counts[_job.get(), kind] += size_of(result) or 1
        _start_saving()
        return result

    setattr(owner, name, counted)


def _leave_out_listings():
    """A listing first reads its device's identity. The number of directories is fixed."""
    list_directory = GuardedDisk.list_directory

    def uncounted(*arguments):
        token = _is_listing.set(True)
        try:
            return list_directory(*arguments)
        finally:
            _is_listing.reset(token)

    GuardedDisk.list_directory = uncounted


def _follow_jobs():
    """Makes the name of the job known to all tasks and threads that work for the job."""
    run, call, start = Runner._run, WorkerThreads.call, SystemThreads.start

    async def run_job(self, job_run):
        _job.set(str(job_run.job.name))
        await run(self, job_run)

    def in_context(work):
        return partial(contextvars.copy_context().run, work)

    Runner._run = run_job
    WorkerThreads.call = lambda self, work, arguments: call(self, in_context(work), arguments)
    SystemThreads.start = lambda self, work, name: start(self, in_context(work), name)


def _save_forever(directory):
    path = directory / f"{os.getpid()}-{time.time_ns()}.json"
    while True:
        rows = [(*name, count) for name, count in dict(_counts).items()]
        path.with_suffix(".new").write_text(json.dumps(rows))
        path.with_suffix(".new").replace(path)
        time.sleep(SAVE_INTERVAL_S)


def _begin_child(directory):
    _counts.clear()
    _unstarted[:] = [threading.Thread(target=_save_forever, args=(directory,), daemon=True)]


def _start_saving():
    """Starts the thread late, because a new child first closes its inherited descriptors."""
    with suppress(IndexError):
        _unstarted.pop().start()


if __name__ == "__main__":
    for reader in ("read_at", "read_cached_at"):
        _count(OsFile, reader, READS)
    for reader in ("get", "get_with_attachment"):
        _count(SqliteRows, reader, ROWS)
    for reader in ("scan", "scan_groups", "scan_with_attachments"):
        _count(SqliteRows, reader, ROWS, len)
    _count(Connection, "send_request", MESSAGES)
    _count(RemoteCommits, "commit", MESSAGES)
    for sender in ("_queue_read", "send_batch", "send"):
        _count(PeerLink, sender, MESSAGES)
    _leave_out_listings()
    _follow_jobs()
    missed_deletions.SETTLED_S = 0  # The store is aged within seconds.
    os.register_at_fork(after_in_child=partial(_begin_child, Path(sys.argv.pop(1))))
    sys.exit(main())
