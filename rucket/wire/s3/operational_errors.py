"""Maps operational errors to client responses.

A transient error becomes a 503, so that the client retries. Any other error becomes a 500 whose
details appear only in the server log. An error class that is not in the table uses the entry of its
nearest base class.
"""

from __future__ import annotations

from typing import Final

from rucket.model import errors
from rucket.ports.database import DatabaseUnavailableError
from rucket.service.settings_checks.settings_guard import WrongSealingKeyError

_TRANSIENT_MESSAGES: Final[dict[type[errors.OperatingError], str]] = {
    errors.StorageFullError: "There is not enough free space to store this data. Reads still work.",
    errors.DeviceUnavailableError: "A storage device is unavailable. Please try again later.",
    DatabaseUnavailableError: "The metadata database is unavailable. Please try again later.",
    errors.KeyServiceUnavailableError: ("The KMS is unavailable. Please try again later."),
    WrongSealingKeyError: (
        "This node stores no secrets, because its auth.sealing_key differs from the store's key."
    ),
    errors.MajorityLostError: (
        "Too few nodes of this cluster are reachable. Please try again later."
    ),
    errors.RegionUnreachableError: "Another region is unreachable. Please try again later.",
    errors.CommitUnknownError: (
        "The outcome of this request is unknown. Check whether it took effect, or try again."
    ),
    errors.LogFailedError: (
        "The outcome of this request is unknown. Check whether it took effect, or try again."
    ),
}


def transient_error_response(error: errors.OperatingError) -> errors.S3Error | None:
    """Returns the S3 error for a transient error, or None for any other error."""
    is_exhausted = isinstance(error, errors.DeviceError) and error.is_exhaustion
    if isinstance(error, errors.OverloadedError) or is_exhausted:
        return errors.SlowDown()
    if isinstance(error, errors.WriteQuorumError):
        return errors.ServiceUnavailable(f"{error}. Please try again later.")
    messages = (
        _TRANSIENT_MESSAGES[kind] for kind in type(error).__mro__ if kind in _TRANSIENT_MESSAGES
    )
    message = next(messages, None)
    return None if message is None else errors.ServiceUnavailable(message)
