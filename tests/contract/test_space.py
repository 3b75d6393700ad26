import itertools

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from tests.contract.modes import BUCKET, MODES, WAIT_S
from tests.contract.promises import cells
from tests.support.polling import wait_until
from tests.support.removable_disks import can_mount

_SIZE_BYTES = 4 * 1024 * 1024


@pytest.mark.timeout(900)
@cells("space")
def test_a_full_store_serves_reads_and_deletes_and_then_accepts_writes(mode, tmp_path, stack):
    if not can_mount():
        pytest.skip("only root mounts")
    deployment = MODES[mode](tmp_path, stack, size_mib=320).populate()
    client, numbers, errors = deployment.client(), itertools.count(), []

    def is_full():
        try:
            while True:
                deployment.put(client, f"filler-{next(numbers)}", _SIZE_BYTES)
        except ClientError as error:
            errors.append((error.response["Error"]["Code"], str(error)))
        except BotoCoreError:
            pass  # The first node of a machine restarts after a conversion.
        return len(errors) >= 5 and all("space" in message for _, message in errors[-5:])

    wait_until(is_full, lambda: str(errors[-5:]), 3 * WAIT_S)  # This includes the filling.

    assert {code for code, _ in errors} == {"ServiceUnavailable"}
    deployment.await_trouble()
    assert deployment.probe("cluster/read") == 200
    deployment.verify()
    fillers = [key for key in deployment.sizes if key.startswith("filler")]
    for key in fillers:
        deployment.retry(lambda key=key: client.delete_object(Bucket=BUCKET, Key=key))
        del deployment.sizes[key]
    for key in fillers[: len(fillers) // 4]:
        deployment.retry(lambda key=key: deployment.put(client, key, _SIZE_BYTES))
    deployment.await_healthy()
    deployment.verify()
