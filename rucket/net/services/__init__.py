"""Clients for identity providers, key management services and trace collectors."""
