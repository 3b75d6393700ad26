"""The ``rucket cluster`` commands."""
