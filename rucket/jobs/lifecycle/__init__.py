"""The job that applies lifecycle rules."""
