"""Imports versions from another object store, with their IDs, dates and order."""
