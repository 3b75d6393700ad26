"""The commands that check, repair and convert the files of a stopped server."""
