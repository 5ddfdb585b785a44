#!/bin/sh
# Restart a running server, so that an upgrade takes effect. Its locks are in the store.
# A server that fails to start must not leave the package half installed.
[ -d "${DPKG_ROOT:-}/run/systemd/system" ] || exit 0
systemctl daemon-reload || true
systemctl is-active --quiet pawl-serve.service || exit 0

# The old server keeps running unless the new version accepts its settings.
keep_running() {
	echo "pawl-serve was not restarted, because $1: systemctl restart pawl-serve" >&2
	exit 0
}

if systemctl show -p FragmentPath -p DropInPaths pawl-serve.service | grep -qE '/(etc|run)/[^ ]*pawl-serve'; then
	keep_running "you have changed its unit. Test its settings with pawl serve --check, and then run"
fi

# These are the settings of pawl-serve.service. systemd expands $ARGS.
# shellcheck disable=SC2016
systemd-run --quiet --wait --pipe --collect -p RuntimeMaxSec=30 \
	-p User=pawl -p DynamicUser=yes -p EnvironmentFile=-/etc/default/pawl-serve \
	-p Environment=XDG_STATE_HOME=/var/lib/pawl-serve \
	/usr/bin/pawl serve --check '$ARGS' </dev/null ||
	keep_running "its settings failed the check above. Correct /etc/default/pawl-serve, and then run"

systemctl try-restart pawl-serve.service || true
