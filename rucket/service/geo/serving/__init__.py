"""Decides whether this region serves clients, and reports that to operators."""
