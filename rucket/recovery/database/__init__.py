"""Offline commands that move metadata into and out of a database, and recover that database."""
