"""The job that reads all stored data and reports damage."""
