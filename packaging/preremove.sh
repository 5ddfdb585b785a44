#!/bin/sh
# Stop the server on removal, for which dpkg passes "remove" and rpm passes 0.
# An upgrade runs this script too, with "upgrade" or 1.
[ -d "${DPKG_ROOT:-}/run/systemd/system" ] || exit 0
case ${1:-} in
remove | 0)
	systemctl stop pawl-serve.service || true
	systemctl disable pawl-serve.service || true
	;;
esac
