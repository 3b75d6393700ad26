"""The formats of IDs, and the information that they carry."""
