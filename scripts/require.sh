#!/usr/bin/env bash
# Usage: require.sh [redis-server] [cc] [nutcracker]
#
# Fails unless the programs are installed. As root it first installs them with apt,
# unless NO_INSTALL is set.
set -uo pipefail
status=0
for program; do
	case $program in
	redis-server) packages=(redis-server) program=${HOLDFAST_REDIS_SERVER:-redis-server} ;;
	nutcracker) packages=(nutcracker) PATH=$PATH:/usr/sbin ;;
	cc) packages=(gcc libc6-dev) ;;
	esac
	command -v "$program" >/dev/null && continue
	if [ -z "${NO_INSTALL:-}" ] && [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; then
		echo "installing ${packages[*]} with apt (NO_INSTALL=1 prevents this)" >&2
		apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq "${packages[@]}" >/dev/null
		command -v "$program" >/dev/null && continue
	fi
	echo "$program is not installed (Debian: apt-get install ${packages[*]})" >&2
	status=1
done
exit $status
