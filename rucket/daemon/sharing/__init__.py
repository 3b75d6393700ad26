"""The state that the processes of a server or a machine share."""
