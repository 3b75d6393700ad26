"""Parses and matches policies and ACLs, independently of any stored state."""
