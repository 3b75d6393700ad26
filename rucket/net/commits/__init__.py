"""Carries commits between the gateways and the node process."""
