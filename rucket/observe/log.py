"""The server log. Writes a line per event to standard error, as readable text or JSON.

Every line contains the time (UTC), the level, the process name (``gateway-0``) and the event. Lines
about a request also contain the ``request_id``, which the caller binds::

    log = get_logger(__name__).bind(request_id=request_id)
    log.warning("blob is corrupt", blob_id=blob_id)

Messages that libraries log through the standard ``logging`` module have the same format. Each line
is a single write, so lines from different processes do not interleave. The access log is in
`rucket.daemon.telemetry.access_log`.
"""

from __future__ import annotations

import contextlib
import logging
import os
import sys
from typing import TYPE_CHECKING, Any, Final, cast

from rucket.model.encoding.json_lines import encode_line
from rucket.observe.redaction import redact_event

if TYPE_CHECKING:
    from collections.abc import Iterator, MutableMapping


@contextlib.contextmanager
def _hide_module(library: str) -> Iterator[None]:
    """Hides `library` from imports inside the block, unless the library is already loaded."""
    if library in sys.modules:
        yield
        return
    sys.modules[library] = None  # type: ignore[assignment] # as Python documents it
    try:
        yield
    finally:
        del sys.modules[library]


# structlog imports rich for a renderer that Rucket does not use. That import would be a tenth of
# everything the server loads.
with _hide_module("rich"):
    import structlog
    from structlog.typing import FilteringBoundLogger

Logger = FilteringBoundLogger

STANDARD_ERROR: Final = 2

_LEVELS: Final = {
    "debug": logging.DEBUG,
    "info": logging.INFO,
    "warning": logging.WARNING,
    "error": logging.ERROR,
}
_COLORS: Final = {"warning": "\x1b[33m", "error": "\x1b[31m", "critical": "\x1b[1;31m"}
_process_names: list[str] = []
_process_scopes: list[str] = []
_COLOR_END: Final = "\x1b[0m"


def get_logger(name: str) -> Logger:
    """Returns a logger for the module `name`.

    A logger can be created before `configure_logging`, but call `bind` only afterwards. A bound
    logger keeps the configuration that was in effect when it was bound.
    """
    return cast("Logger", structlog.get_logger(module=name))


def process_name() -> str:
    """Returns the process name used in log lines (``gateway-0``), or an empty string if unset."""
    return "/".join([*_process_scopes, *_process_names[-1:]])


def set_process_scope(scope: str) -> None:
    """Prefixes the names of this process and its children, as in ``node-1/gateway-0``."""
    _process_scopes[:] = [scope]


def set_process_name(process: str) -> None:
    """Sets the process name used in log lines, replacing any name inherited through a fork."""
    _process_names.append(process)


def configure_logging(level: str, *, pretty: bool, process: str) -> None:
    """Configures logging for this process. Call once, before anything is logged.

    Args:
        level: debug, info, warning or error.
        pretty: True for human-readable lines, False for JSON.
        process: the process name to include in every line.
    """
    set_process_name(process)
    threshold = _LEVELS[level]
    render = _render_pretty(in_color=_supports_color()) if pretty else _render_json
    structlog.configure(
        processors=[
            structlog.contextvars.merge_contextvars,
            structlog.processors.add_log_level,
            structlog.processors.TimeStamper(fmt="%Y-%m-%dT%H:%M:%S.%fZ", utc=True),
            _add_process,
            structlog.processors.format_exc_info,
            redact_event,
            render,
        ],
        wrapper_class=structlog.make_filtering_bound_logger(threshold),
        logger_factory=_StandardError,
        cache_logger_on_first_use=True,
    )
    logging.basicConfig(level=threshold, handlers=[_StdlibLogHandler()], force=True)
    logging.captureWarnings(capture=True)
    # The library warns about every malformed form. That is a client error, which the access log
    # already records.
    logging.getLogger("python_multipart").setLevel(logging.ERROR)


class _StandardError:
    """The log writer for structlog. Ignores write errors, which must not stop the server."""

    def __init__(self, *_arguments: object) -> None:
        pass

    def msg(self, line: str) -> None:
        with contextlib.suppress(OSError):
            os.write(STANDARD_ERROR, line.encode(errors="backslashreplace") + b"\n")

    debug = info = warning = error = critical = exception = log = msg


class _StdlibLogHandler(logging.Handler):
    """Forwards records from the standard ``logging`` module to structlog."""

    def emit(self, record: logging.LogRecord) -> None:
        logger = get_logger(record.name)
        logger.log(record.levelno, record.getMessage().strip(), exc_info=record.exc_info)


def _add_process(_logger: object, _method: str, event: MutableMapping[str, Any]) -> Any:
    event["process"] = process_name()
    return event


def _supports_color() -> bool:
    return sys.stderr.isatty() and not os.environ.get("NO_COLOR")


def _render_json(_logger: object, _method: str, event: MutableMapping[str, Any]) -> str:
    head = {name: event.pop(name) for name in ("timestamp", "level", "process", "event")}
    return encode_line({**head, **event}).decode()


def _render_pretty(*, in_color: bool) -> Any:
    def render(_logger: object, _method: str, event: MutableMapping[str, Any]) -> str:
        timestamp, level, process, text = (
            event.pop(name) for name in ("timestamp", "level", "process", "event")
        )
        event.pop("module", None)
        exception = event.pop("exception", None)
        fields = "".join(f"  {name}={_printable(value)}" for name, value in event.items())
        color, end = (_COLORS.get(level, ""), _COLOR_END) if in_color else ("", "")
        line = f"{timestamp} {color}{level:<8}{end} {process:<12} {_printable(text)}{fields}"
        if exception is None:
            return line
        # The message can contain an object key. Indenting keeps it from looking like a log line.
        return f"{line}\n" + "\n  ".join(map(_printable, exception.split("\n")))

    return render


def _printable(value: object) -> str:
    """Escapes unprintable characters, so that client input cannot forge log lines."""
    text = str(value)
    return text if text.isprintable() else ascii(text)[1:-1]
