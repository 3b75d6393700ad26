"""The program that runs on a host. `connection.py` sends the program through SSH with each request.

The modules of this package import only each other and the standard library, because a host has
nothing else. The agent itself is never installed. `layout.py` lists the files that the agent
writes, and `messages.py` defines the requests and responses.

A request is one line of JSON that follows the program on standard input. The response is one line
of JSON. Secrets therefore never appear in arguments or environment variables.
"""
