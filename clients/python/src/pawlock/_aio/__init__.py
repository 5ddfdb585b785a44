"""Lets an asyncio task wait for an acquire or a release."""
