from contextlib import closing

import pytest

from rucket.model.errors import DeviceUnavailableError
from rucket.ports.tasks import for_each_concurrently
from rucket.runtime.asyncio_tasks import AsyncioTasks


async def test_no_item_starts_after_a_failure_while_an_earlier_item_is_still_running():
    started, finished = [], []

    async def work(number):
        started.append(number)
        if number == 1:
            raise DeviceUnavailableError("the device is unresponsive")
        await tasks.sleep(0)
        finished.append(number)

    with closing(AsyncioTasks(1)) as tasks, pytest.raises(DeviceUnavailableError):
        await for_each_concurrently(tasks, range(10), work, 2)

    assert (started, finished) == ([0, 1], [0])
