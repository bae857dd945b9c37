#!/usr/bin/env bash
# The long proofs, for a change of the core, the driver, the log or the membership. What every change must pass is .ci/run.
#
#   scripts/prove.sh             all of them
#   scripts/prove.sh PATTERN...  the steps whose names match one of these regular expressions
#
# Like .ci/run it runs every step even if an earlier one has failed, and ends with "N passed, N failed".
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
limit=60m
# shellcheck source=scripts/steps.sh
source scripts/steps.sh

pattern=$(IFS='|' && echo "$*")

# wanted NAME says whether the command line asks for a step.
wanted() { [[ $1 =~ $pattern ]]; }

# prove NAME ARGUMENTS... is a step that runs go test, prove_by NAME COMMAND... another one.
prove() { ! wanted "$1" || test_step "$@"; }
prove_by() { ! wanted "$1" || step "$@"; }

# long_tests prints the packages with tests that ask for -processes, and a pattern for those tests.
long_tests() {
	local where=(-r --include='*_test.go' 'proctest\.Long(t)' ./cmd ./example ./internal/test ./server) names
	names=$(grep -hB 2 "${where[@]}" | grep -o '^func Test[A-Za-z0-9_]*' | sed 's/^func //' | paste -sd '|')
	grep -l "${where[@]}" | xargs -n 1 dirname | sort -u
	printf -- '-run ^(%s)$' "$names"
}

# benchmarks tests the bench module, and runs each study briefly.
benchmarks() {
	local packages
	packages=$(bench_packages) || return 1
	# shellcheck disable=SC2086
	go test -C bench $packages || return 1
	(cd bench && go run . -systems bound,connect,hashicorp,connect-native,connect-typed,connect-disk -repetitions 1 -duration 100ms) || return 1
	(cd bench && go run . -recovery -repetitions 1) || return 1
	(cd bench && go run . -storage -gigabytes 0.05 -duration 100ms) || return 1
	(cd bench && go run . -paired .,. -groups -rows '^24 groups$' -repetitions 2 -duration 200ms) || return 1
	(cd bench && go run . -failover -systems connect-native -repetitions 1 -duration 1s) || return 1
	(cd bench && go run . -overload -repetitions 1 -duration 100ms) || return 1
	(cd bench && go run . -watch -repetitions 1 -duration 100ms) || return 1
	if [[ -w /sys/fs/cgroup/cgroup.procs || -w /sys/fs/cgroup/cpu ]]; then
		(cd bench && go run . -shards -rows '^3 nodes, 24' -repetitions 1 -duration 1s)
	else
		echo "skipping -shards, which needs permission to create cgroups"
	fi
}

# random_scripts compares scripts with a Redis server of its own. Redis compares strings by its locale.
random_scripts() {
	local socket=$work/redis.sock server status=0
	command -v redis-server >/dev/null || { echo "install redis-server 7.0, or skip this step" && return 1; }
	LC_ALL=C redis-server --port 0 --unixsocket "$socket" --save "" --dir "$work" >"$work/redis.log" &
	server=$!
	while [[ ! -S $socket ]] && kill -0 "$server"; do sleep 0.1; done
	go test ./example/kv -v -timeout "$limit" -run 'TestRandomScripts' -kv.redis "$socket" -kv.scripts 100000 || status=1
	kill "$server"
	return "$status"
}

# helm_chart needs root, to create the namespaces of its pods.
helm_chart() {
	packages "busybox-static iproute2 openssl" || return 1
	conda_install etcd kubernetes-server=1.34.3 kubernetes-client=1.34.3 kubernetes-helm seaweedfs || return 1
	tests ./example/deploy -count=1 -run 'TestKubernetes$' -kubernetes
}

# release_archives [OS/ARCH...] builds a release from two checkouts with different settings, and runs this machine's binary.
release_archives() {
	local version=v0.999.0 name
	name=connect-$version-$(go env GOHOSTOS)-$(go env GOHOSTARCH)
	git clone -q . "$work/checkout" && scripts/release.sh $version "$work/release-1" "$@" || return 1
	(umask 077 && TZ=Asia/Tokyo GOAMD64=v3 "$work/checkout/scripts/release.sh" $version "$work/release-2" "$@") || return 1
	(cd "$work/release-2" && sha256sum -c ../release-1/SHA256SUMS && tar -xzf "$name.tar.gz") || return 1
	"$work/release-2/$name/connect" version | grep -F "connect $version "
}

object_store() { conda_install seaweedfs=4.18 && tests ./cmd/connect/internal/s3 -s3.seaweedfs; }

# oidc_provider runs docs/oidc.md against a real provider. Version 8 supports Node.js 18 and 20, which Debian ships.
oidc_provider() {
	install npm npm && install jq jq && install redis-cli redis-tools || return 1
	npm install --prefix "$work/oidc" --engine-strict --no-package-lock --no-audit --no-fund --ignore-scripts oidc-provider@8.8.1 || return 1
	go test ./example/bank -v -count=1 -timeout "$limit" -run 'TestOIDCGuide$' -bank.oidc "$work/oidc"
}

# kubestore_adapter checks a module that is too large for .ci/run. With -trimpath, it shares the build cache with the example's scripts.
kubestore_adapter() (
	GOFLAGS="$(go env GOFLAGS) -trimpath"
	export GOFLAGS
	cd example/kubestore/kine && go vet ./... && staticcheck . ./... && go test ./adapter
)

step "prepare" prepare
# shellcheck disable=SC2046
prove "long tests of real processes" $(long_tests) -processes
prove "race detector, slow packages" -race "${slow_under_race[@]}"
prove "nodes on a network with jitter, 3 times" ./node -count=3 -node.jitter
prove "interrupted snapshot transfers, 4 rounds" ./server -run 'TransfersThatBreak' -transfer.rounds=4
prove "quorum loss, 6 rounds" ./example/kv -run 'TestLostMajority$' -recover.rounds=6
prove "10,000 orders, 50 killed leaders" ./example/orders -run 'TestLeaderKills$' -orders.kills=50
prove "watchers on killed nodes, 20 rounds" ./server/internal/request/watch -run 'TestSubscribersOutliveKills$' -follow.rounds=20
prove "watchers on moving shards, 90 seeds" ./internal/test/shards -run 'TestWatchSeeds$' -processes -shards.seeds=90
prove "scripts and blocking commands, 60 killed leaders" ./internal/test/torture -run 'TestStructuresOutliveLeaders$' -torture.kills=60
prove "crash images, 20,000 of them, and a fault in every operation" ./wal -wal.images=20000 -wal.faults=1 -wal.long
prove "random trials, 300 seeds, and their mutants" ./internal/raft/replica -run 'TestRandom$|Mutants' \
	-random.seeds=300 -random.mutants
prove_by "random scripts, 100,000 of them, compared with Redis" random_scripts
module=scripts/collector prove "tracing, the guide with the OpenTelemetry Collector" -mod=mod -count=1 ./...
prove_by "backups in SeaweedFS" object_store
prove_by "OpenID Connect, with oidc-provider" oidc_provider
# Seeds that go test ./... has not run.
prove "simulation, seeds 11 to 60" ./internal/test/sim -run 'TestSeeds$' -sim.seed=11 -sim.seeds=50
prove "simulation, a vote after a dropped append" ./internal/test/sim -run 'TestSeeds$' -sim.seed=591 -sim.seeds=1
prove "simulation, 3,000 seeds" ./internal/test/sim -run 'TestSeeds$' -sim.seed=1000 -sim.seeds=3000
prove "simulation, 1,000 seeds of rejoins" ./internal/test/sim -run TestRejoinWhileMembersChange -sim.seeds=1000
prove "simulation, 10,000 seeds of sharded clusters" ./internal/test/sim -run TestShardSeeds -sim.shardseeds=10000
prove "sharded and split states, 10,000 seeds" ./statemachine/smtest -run RespondLikeOne -smtest.shardseeds=10000
prove "simulation, mutants" ./internal/test/sim -run 'MutantsAreCaught$' -sim.mutants
prove "torture with everything on, 8 rounds" ./internal/test/torture/everything -run '^TestEverything$' \
	-everything.release="$latest_release" -everything.rounds=8
# In the foreground, or Ctrl-C would not reach it.
prove_by "torture, 3 minutes" timeout --foreground "$limit" scripts/torture.sh -duration 3m
prove_by "torture, 40 rounds of accidents" timeout --foreground "$limit" scripts/torture.sh -rounds 40
prove_by "Helm chart on a Kubernetes control plane" helm_chart
prove_by "kubestore, adapter" kubestore_adapter
prove_by "kubestore, Kubernetes's storage tests" example/kubestore/storage-tests.sh
prove_by "kubestore, an API server and 20 killed leaders" example/kubestore/apiserver.sh
prove_by "release archives" release_archives
prove_by "benchmarks, smoke test" benchmarks
summary
