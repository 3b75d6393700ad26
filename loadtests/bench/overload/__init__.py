"""Measures how a store enforces a rate limit under a flood, and how it treats a second user."""
