"""Serves the HTTP interface of a node. Every node serves every route.

Handlers read the request, pass values to the node, and turn its result into a response. They make no decisions and keep
no state. `responses` chooses every status code. `request` and `listener` limit the size and duration of requests.
"""
