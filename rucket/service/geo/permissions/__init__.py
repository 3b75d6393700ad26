"""Lets restrictions overtake object data, and keeps grants behind that data."""
