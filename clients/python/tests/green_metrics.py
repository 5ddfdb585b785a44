"""Checks that no native thread takes a metric's green lock, for test/clients.

green_metrics.py LIBRARY URL FOLDER, where FOLDER has prometheus_client.
"""

import sys
from _thread import get_ident as native_thread

library, url, folder = sys.argv[1:]
sys.path.append(folder)
if library == "gevent":
    import gevent.monkey

    gevent.monkey.patch_all()
else:
    import eventlet

    eventlet.monkey_patch()


def main():
    import os
    import time

    import prometheus_client

    import pawlock
    from pawlock.prometheus import PrometheusObserver

    metric, threads = prometheus_client.metrics.MetricWrapperBase, set()
    labels = metric.labels

    def spy(self, *values):
        threads.add(native_thread())
        return labels(self, *values)

    def renewals():
        series = {"store": "http", "op": "renew"}
        return prometheus_client.REGISTRY.get_sample_value("pawl_store_request_seconds_count", series) or 0

    def hold_until_a_renewal_is_counted():
        before, give_up = renewals(), time.monotonic() + 120
        with client.mutex("k", ttl=12):
            while renewals() == before:
                assert time.monotonic() < give_up, "no renewal was counted"
                time.sleep(0.05)
        assert threads == {native_thread()}, threads

    metric.labels = spy
    client = pawlock.Client(url, observer=PrometheusObserver())
    hold_until_a_renewal_is_counted()
    if child := os.fork():
        assert os.waitpid(child, 0)[1] == 0
    else:
        hold_until_a_renewal_is_counted()


main()
