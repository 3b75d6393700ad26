"""The code that all child processes of a supervisor share."""
