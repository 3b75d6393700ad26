"""The ``rucket import`` commands."""
