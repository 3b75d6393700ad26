"""The ``rucket geo`` commands."""
