#!/bin/sh
# assemble.sh prints a script with its includes, as a client sends it to the server:
#
#	sh redis/scripts/assemble.sh acquire.lua
set -eu
cd "$(dirname "$0")"
awk -F "'" '
	sub(/include $/, "", $1) {
		printf "%s", $1
		while ((status = (getline line <$2)) > 0) print line
		if (status < 0) exit 1
		close($2)
		print $3
		next
	}
	{ print }
' "${1:?name a script, such as acquire.lua}"
