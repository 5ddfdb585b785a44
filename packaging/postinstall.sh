#!/bin/sh
# Restart a running server, so that an upgrade takes effect. Its locks are in the store.
# A server that fails to start must not leave the package half installed.
[ -d "${DPKG_ROOT:-}/run/systemd/system" ] || exit 0
systemctl daemon-reload || true
systemctl try-restart pawl-serve.service || true
