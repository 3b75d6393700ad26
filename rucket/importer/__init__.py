"""Imports the identities and bucket settings of a MinIO server through the public APIs."""
