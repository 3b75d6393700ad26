"""The ways in which a change to a setting can affect access."""

import enum


@enum.unique
class AccessEffect(enum.Enum):
    """The effect of writing and deleting a setting."""

    NONE = enum.auto()
    """No change gives access to anything."""

    REVOCATION = enum.auto()
    """Setting the value only restricts. Clearing the value grants."""

    CREDENTIAL = enum.auto()
    """Setting the value grants. Deleting the value only restricts."""

    PERMISSION = enum.auto()
    """Any change may grant, because even a deletion can lift a Deny. A deletion revokes."""

    LIMIT = enum.auto()
    """Any change may grant, because a new limit can be wider. Setting the value revokes."""

    CONDITION = enum.auto()
    """Any change may both grant and restrict, depending on the policies."""

    EXPIRY = enum.auto()
    """A new value may delete objects. The lifecycle job itself waits for the earlier changes."""
