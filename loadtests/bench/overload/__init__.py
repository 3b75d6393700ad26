"""Measures how a store behaves under tenfold overload, and how it treats a second user."""
