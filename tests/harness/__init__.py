"""What the Python suites share: ports, servers, waiting, and clients for TCP and HTTP.

A suite imports this package with the folder `tests` on PYTHONPATH. tests/harness/clients.sh puts it there.
"""
