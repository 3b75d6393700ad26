"""Checks that reject a change to a deployment if the change could lose data."""
