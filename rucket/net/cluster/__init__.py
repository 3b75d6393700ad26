"""Networking between the nodes of a cluster: discovery, mutual TLS and blob transfers."""
