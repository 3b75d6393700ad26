"""Validates a bucket's access logging configuration."""

from rucket.model.errors import InvalidArgument, MalformedXML
lazy from rucket.model.buckets.configurations import LoggingEnabled

LOG_PREFIX_SIZE_BYTES_MAX = 800


def check_log_keys(enabled: LoggingEnabled) -> None:
    """Checks that there is one key format, and that the prefix leaves space for the key."""
    key_format = enabled.target_object_key_format
    if key_format is not None and bool(key_format.simple_prefix) == bool(
        key_format.partitioned_prefix
    ):
        raise MalformedXML
    if len(enabled.target_prefix.encode()) > LOG_PREFIX_SIZE_BYTES_MAX:
        raise InvalidArgument(
            f"TargetPrefix can't be longer than {LOG_PREFIX_SIZE_BYTES_MAX} bytes.",
            ArgumentName="TargetPrefix",
        )
