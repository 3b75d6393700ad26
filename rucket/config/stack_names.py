"""Reads the names that a stack passes to its nodes."""

from __future__ import annotations

import os
import socket

import msgspec

from rucket.model.encoding.decoders import json_decoder
from rucket.model.errors import ConfigurationError
from rucket.model.stack_names import STACK_NAMES_VARIABLE, StackNames


def read_stack_names() -> StackNames:
    """Returns the names. A server that no stack has named has the name of its host.

    Raises:
        ConfigurationError: the variable is invalid.
    """
    try:
        names = json_decoder(StackNames).decode(os.environ.get(STACK_NAMES_VARIABLE) or "{}")
    except msgspec.DecodeError as error:
        raise ConfigurationError(
            f"the environment variable {STACK_NAMES_VARIABLE} is invalid: {error}. Remove it, "
            "because only a stack needs to set it"
        ) from None
    return msgspec.structs.replace(names, node=names.node or socket.gethostname())
