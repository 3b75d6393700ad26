"""Accepts sockets, and implements the connection ports on them."""
