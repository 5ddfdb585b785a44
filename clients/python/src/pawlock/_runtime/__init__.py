"""Clocks, threads and signals, also under gevent and after a fork. It knows no lock."""
