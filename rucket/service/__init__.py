"""The meaning of requests, independent of HTTP and storage.

The modules at this level hold the state and ports that all requests of a gateway process share.
"""
