"""The guide's tests mock this module."""
