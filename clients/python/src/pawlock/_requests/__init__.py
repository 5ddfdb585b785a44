"""Sends requests to the server, within this process's limits.

- server: sends one request, and tracks whether the server responds
- responses: turns a response into fields or an error
- turns: the local queues that limit concurrent requests
- notices: release requests and forced releases
"""
