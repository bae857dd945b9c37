#!/usr/bin/env bash
# Runs the storage tests of k8s.io/apiserver on kine with SQLite, and on three nodes in memory and on disk. It fails if any test
# fails on the nodes, or if they do not pass a test that SQLite passes.
#
#   storage-tests.sh [PATTERN]   PATTERN selects top-level tests; LOGS=DIRECTORY keeps their output
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
logs=$(realpath -m "${LOGS:-$work}")
cd "$(dirname "${BASH_SOURCE[0]}")/kine"

# The harness is private to the package etcd3, so build that package from a copy that imports our test server.
package=k8s.io/apiserver/pkg/storage/etcd3
go mod download k8s.io/apiserver
mkdir "$work/k8s.io"
cp -r --no-preserve=mode "$(go list -m -f '{{.Dir}}' k8s.io/apiserver)" "$work/k8s.io/apiserver"
sed -i "s,$package/testserver,$(go list -m)/testserver," "$work/$package"/*_test.go
# This limit of 100 ms for a compaction assumes one node without fsync.
sed -i '/waitTimeout =/s/100/3000/' "$work/$package/compact_test.go"
cp go.mod go.sum "$work"
go mod edit -replace "k8s.io/apiserver=$work/k8s.io/apiserver" "$work/go.mod"
GOGC=400 go test -c -trimpath -vet=off -mod=mod -modfile "$work/go.mod" -o "$logs/etcd3.test" "$package"

cd "$logs"
./etcd3.test -test.list "${1:-.}" | grep '^Test' | sort -r >tests # the watch tests take longest
for backend in sqlite memory disk; do
	mkdir -p "$backend"
	# The tests mostly wait, and share feature gates, so each gets a process.
	KUBESTORE_BACKEND=$backend CONNECT_STATE_STORAGE=$backend xargs -P 4 -I NAME \
		sh -c "./etcd3.test -test.v -test.timeout 10m -test.run '^NAME\$' >$backend/NAME 2>&1 || echo $backend/NAME" <tests >"$backend.failed" &
done
wait
printf '| backend | passed | failed | skipped |\n|---|---|---|---|\n'
for backend in sqlite memory disk; do
	grep -ahoE -- '--- (PASS|FAIL|SKIP): [^ ]+' "$backend"/* | sort >"$backend.results"
	awk -v name="$backend" '{ n[$2]++ } END { printf "| %s | %d | %d | %d |\n", name, n["PASS:"], n["FAIL:"], n["SKIP:"] }' "$backend.results"
done
grep -v -e '--- PASS' ./*.results || true
cat ./*.failed | xargs -r grep -aHE -m 20 '_tests?\.go:[0-9]+: |^panic|level=fatal' | cut -c 1-300 || true
status=0
for backend in memory disk; do
	if comm -23 sqlite.results "$backend.results" | grep -e '--- PASS' || [[ -s $backend.failed ]]; then
		echo "FAILED: $backend"
		status=1
	fi
done
exit "$status"
