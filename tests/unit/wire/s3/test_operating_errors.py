"""Every error that an operator has to mend has an answer for the client who met it."""

from __future__ import annotations

import importlib
import pkgutil

import pytest

import rucket
from rucket.model.errors import (
    CommitUnknownError,
    DeviceUnavailableError,
    KeyServiceUnavailableError,
    LogFailedError,
    MajorityLostError,
    OperatingError,
    OverloadedError,
    RegionUnreachableError,
    StorageFullError,
)
from rucket.service.settings_checks.settings_guard import WrongSealingKeyError
from tests.unit.wire.app_setting import Setting

_SERVICE_UNAVAILABLE = (
    CommitUnknownError,
    DeviceUnavailableError,
    KeyServiceUnavailableError,
    LogFailedError,
    MajorityLostError,
    RegionUnreachableError,
    StorageFullError,
    WrongSealingKeyError,
)


def _operating_errors() -> list[type[OperatingError]]:
    """All there are, wherever they are defined."""
    for module in pkgutil.walk_packages(rucket.__path__, "rucket."):
        if not module.name.endswith("__main__"):
            importlib.import_module(module.name)
    found, waiting = [], [OperatingError]
    while waiting:
        cls = waiting.pop()
        found.append(cls)
        waiting += cls.__subclasses__()
    return sorted(set(found), key=lambda cls: cls.__name__)


@pytest.mark.parametrize("cls", _operating_errors(), ids=lambda cls: cls.__name__)
async def test_an_operating_error_is_answered(cls: type[OperatingError]) -> None:
    """What may pass with 503 and when to try again, whatever subclass of it was raised; all else
    with 500, and a report for the log.
    """
    setting = Setting()
    setting.node.commits.failure = failure = cls.__new__(cls)  # each has arguments of its own

    answer = await setting.alice.request("PUT", "/bucket")

    if issubclass(cls, (*_SERVICE_UNAVAILABLE, OverloadedError)):
        code = "SlowDown" if issubclass(cls, OverloadedError) else "ServiceUnavailable"
        assert (answer.status, answer.error_code) == (503, code)
        assert answer.headers["retry-after"] == "1"
        assert not setting.records.crashes
    else:
        assert (answer.status, answer.error_code) == (500, "InternalError")
        assert setting.records.crashes == [failure]
