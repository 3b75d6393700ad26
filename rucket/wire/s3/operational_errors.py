"""The answers to clients when an operator has to mend something.

An error that may pass is 503, so that the client tries again; all others are 500, without details:
those are in the server's log. An error that isn't in the table is answered as the nearest class
above it that is.
"""

from __future__ import annotations

from typing import Final

from rucket.model import errors

_PASSING: Final[dict[type[errors.OperatingError], str]] = {
    errors.StorageFullError: "There is no room left to store this. Reading still works.",
    errors.DeviceUnavailableError: "A storage device isn't available now. Please try again later.",
    errors.KeyServiceUnavailableError: (
        "The key service can't be used now. Please try again later."
    ),
    errors.MajorityLostError: (
        "Too few nodes of this cluster can be reached now. Please try again later."
    ),
    errors.RegionUnreachableError: "Another region can't be reached now. Please try again later.",
    errors.CommitUnknownError: (
        "It isn't known yet whether this was carried out. Look, or try again."
    ),
    errors.LogFailedError: "It isn't known yet whether this was carried out. Look, or try again.",
}


def passing_answer(error: errors.OperatingError) -> errors.S3Error | None:
    """The answer to an error that may pass; None for others."""
    is_exhausted = isinstance(error, errors.DeviceError) and error.is_exhaustion
    if isinstance(error, errors.OverloadedError) or is_exhausted:
        return errors.SlowDown()
    if isinstance(error, errors.WriteQuorumError):
        return errors.ServiceUnavailable(f"{error}. Please try again later.")
    messages = (_PASSING[kind] for kind in type(error).__mro__ if kind in _PASSING)
    message = next(messages, None)
    return None if message is None else errors.ServiceUnavailable(message)
