"""The ``rucket login`` command."""
