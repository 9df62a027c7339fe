# Functions for the scripts that start their own servers. Sourcing this file builds replkv-etcd in a temporary
# directory, and changes to it. The directory and the servers are removed at the end.
set -euo pipefail
module=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
work=$(mktemp -d)
trap 'status=$?; [ $status = 0 ] || tail -n 5 "$work"/*.log; kill -9 $(jobs -p) 2>/dev/null || true; wait 2>/dev/null; rm -rf "$work"; exit $status' EXIT
go -C "$module" build -o "$work/replkv-etcd" ./cmd/replkv-etcd
cd "$work"
export no_proxy=127.0.0.1 NO_PROXY=127.0.0.1

# addresses N prints N free addresses on the loopback interface.
addresses() {
	python3 -c 'import socket, sys
held = [socket.create_server(("127.0.0.1", 0)) for _ in range(int(sys.argv[1]))]
print(*("%s:%d" % s.getsockname() for s in held))' "$1"
}

fail() {
	echo "FAIL $*" >&2
	exit 1
}

# await WHAT COMMAND... repeats a command until it succeeds.
await() {
	local what=$1 deadline=$((SECONDS + 180))
	shift
	until "$@" >/dev/null 2>&1; do
		[ $SECONDS -lt $deadline ] || fail "$what"
		sleep 0.3
	done
	echo "ok $what"
}

# stop PID ends a server that this script has started.
stop() {
	kill "$1"
	wait "$1" || true
}
