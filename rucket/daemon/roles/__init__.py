"""The main function of each kind of child process."""
