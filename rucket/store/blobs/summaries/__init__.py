"""Summaries of segments and mirrors, which spare routine jobs from reading every record."""
