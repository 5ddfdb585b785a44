"""Carries requests to a pawl serve, shared or private. It knows nothing of leases."""
