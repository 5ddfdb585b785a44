#!/bin/sh
# Make systemd forget the removed unit.
[ -d "${DPKG_ROOT:-}/run/systemd/system" ] || exit 0
case ${1:-} in
remove | 0) systemctl daemon-reload || true ;;
esac
