#!/usr/bin/env bash
# Injects faults into a cluster of real processes under client load, and checks the clients' history;
# see docs/internals/testing.md. Requires bash and Go. Disk-full faults also require permission to mount.
#
#   -duration 45s  how long to inject faults; the first pass over the faults always completes
#   -seed N        seed for the fault schedule and the first round; by default a random seed is chosen and printed
#   -nodes 3       size of the cluster, 3 to 5
#   -rounds N      run only N short rounds of combined faults, each on a new cluster and with the next seed;
#                  by default 8 rounds run after the fault schedule
#   -parallel 4    how many rounds run at a time
#
# Exit code 0: valid. 1: the cluster violated a guarantee. 2: inconclusive, the run proves nothing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

work=$(mktemp -d)
pid=
trap 'rm -rf "$work"' EXIT
# One signal is enough: a second one ends the program at once, and leaves the disks that it has mounted.
trap 'trap "" INT TERM; [[ -z $pid ]] || kill -TERM "$pid" 2>/dev/null' INT TERM

go build -o "$work/" ./internal/test/cmd/torture ./example/kv ./cmd/connect || exit 2
# In a mount namespace of its own nothing stays mounted, however the program ends.
alone=()
! unshare --mount true 2>/dev/null || alone=(unshare --mount)
set -m # a group of its own, which Ctrl-C does not reach beside the trap
${alone[@]+"${alone[@]}"} "$work/torture" -program "$work/kv" -command "$work/connect" "$@" &
pid=$!
set +m
while :; do
	code=0
	wait "$pid" || code=$?
	kill -0 "$pid" 2>/dev/null || exit "$code" # else a signal ended the wait, not the program
done
