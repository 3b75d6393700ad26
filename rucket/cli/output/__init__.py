"""The text and the progress bars that several commands print."""
