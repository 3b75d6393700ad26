"""The client for the other regions."""
