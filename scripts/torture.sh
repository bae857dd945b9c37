#!/usr/bin/env bash
# Breaks a cluster of real processes in every way it knows while clients use it, and checks what they
# saw; docs/internals/testing.md says how. Needs bash and Go; a full disk is tried only where root can mount one.
#
#   -duration 45s  how long faults are made; the first round of them is finished in any case
#   -seed N        the faults and their order, and the first round; without it one is drawn and printed
#   -nodes 3       size of the cluster, 3 to 5
#   -rounds N      so many short rounds of accidents that meet, each on a cluster of its own, and no faults;
#                  without it there are 8 after the faults. Round 2 has the next seed
#   -parallel 4    how many rounds run at a time
#
# Exit code 0: valid. 1: the cluster did what it must not do. 2: inconclusive, the run proves nothing.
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
