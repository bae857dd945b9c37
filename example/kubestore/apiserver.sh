#!/usr/bin/env bash
# Runs a real kube-apiserver on three nodes. It installs kube-apiserver and kubectl from conda-forge, unless they are in PATH.
#
#   apiserver.sh [FLAGS]           checks writes and watches while leaders are killed, a restore, and full memory
#   apiserver.sh compare [FLAGS]   compares with three etcd nodes, and prints a Markdown table
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# shellcheck source=scripts/steps.sh
source scripts/steps.sh

command -v kube-apiserver >/dev/null || conda_install kubernetes-server=1.34.3
command -v kubectl >/dev/null || conda_install kubernetes-client=1.34.3
name='TestLeaderKills|TestRestore|TestCompaction'
if [[ ${1:-} == compare ]]; then
	name=TestCompare
	shift
fi
# -trimpath shares the compiled dependencies with storage-tests.sh.
GOFLAGS="$(go env GOFLAGS) -trimpath" go test -C example/kubestore/kine/e2e -count=1 -vet=off -timeout "$limit" -run "$name" -kubernetes "$@"
