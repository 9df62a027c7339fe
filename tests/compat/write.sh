#!/usr/bin/env bash
# Writes the fixtures of a format with the library of a commit. See README.md.
set -euo pipefail
[ $# -eq 2 ] || { echo "usage: $0 COMMIT FORMAT" >&2; exit 2; }
here=$(cd "$(dirname "$0")" && pwd)
root=$here/../..
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

git -C "$root" archive "$1" | tar -x -C "$work"
rm -rf "$work/tests/compat" "$work/internal/testkit/fixture"
mkdir -p "$work/tests/compat" "$work/internal/testkit" "$here/testdata/format$2"
cp -r "$here/testdata/gen" "$work/tests/compat"
[ -d "$work/archive" ] || rm "$work/tests/compat/gen/archive.go"
[ "$2" -ge 5 ] || rm "$work/tests/compat/gen/ttl.go"
cp -r "$root/internal/testkit/fixture" "$work/internal/testkit"
cat "$root/go.sum" >>"$work/go.sum"
cd "$work"
export GOWORK=off
# Build every commit with the version of raft that this one uses.
go mod edit -require=github.com/hashicorp/raft@v1.7.3 -require=github.com/hashicorp/go-metrics@v0.5.4 -require=github.com/armon/go-metrics@v0.4.1
go run ./tests/compat/gen "$2" "$here/testdata/format$2"
