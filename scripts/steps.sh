# What .ci/run and scripts/prove.sh share; both source it from the root of the repository. It runs steps and counts what they
# say. It ends nothing itself: a script that sources it ends with summary.

passed=0
failed=0
failures=()
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'exit 130' INT

# step NAME COMMAND... runs one step; its output is shown as it comes.
step() {
	local name=$1 began=$SECONDS code=0
	shift
	printf '\n=== %s\n' "$name"
	"$@" 2>&1 || code=$?
	if ((code == 0)); then
		printf -- '--- ok: %s (%d s)\n' "$name" $((SECONDS - began))
		passed=$((passed + 1))
	else
		printf -- '--- FAILED: %s (%d s, exit code %d)\n' "$name" $((SECONDS - began)) "$code"
		failed=$((failed + 1))
		failures+=("$name")
	fi
}

# summary prints the last lines, and fails if a step has.
summary() {
	local name
	echo
	for name in ${failures[@]+"${failures[@]}"}; do echo "failed: $name"; done
	echo "all steps took $SECONDS s"
	echo "$passed passed, $failed failed"
	((failed == 0))
}

# install makes sure of a command that a Debian package brings.
install() {
	command -v "$1" >/dev/null || packages "$2"
}

# packages installs Debian packages, named in one string.
packages() {
	local sudo=
	((EUID == 0)) || sudo=sudo
	echo "installing $1"
	# shellcheck disable=SC2086
	$sudo apt-get update -qq && $sudo apt-get install -y -qq --no-install-recommends $1
}

# conda_install PACKAGE... installs packages from conda-forge into the user's cache, and appends their programs to PATH.
conda_install() {
	local package prefix
	command -v micromamba >/dev/null || { echo "cannot install $*: micromamba is not in PATH" && return 1; }
	for package; do
		prefix=${XDG_CACHE_HOME:-$HOME/.cache}/connect/${package//=/-}
		[[ -d $prefix/bin ]] || micromamba create -qy -p "$prefix" --override-channels -c conda-forge "$package" || return 1
		PATH+=:$prefix/bin
	done
}

prepare() {
	# An older Go fetches the version that go.mod names by itself.
	install go golang-go && install gcc "gcc libc6-dev" && install curl curl && go version && go mod download
	# Two tests make a disk fail with it; they say so and skip where it cannot be had.
	install strace strace || echo "no strace: the tests of a failing disk are skipped"
	command -v promtool >/dev/null || fetch_promtool || echo "no promtool: the test of the alert rules is skipped"
}

# fetch_promtool takes the tool out of the Debian package of Prometheus, which would start a server if it were installed.
fetch_promtool() {
	local sudo=
	((EUID == 0)) || sudo=sudo
	(cd "$work" && $sudo apt-get update -qq && apt-get download -qq prometheus && dpkg -x prometheus_*.deb prometheus) &&
		PATH+=:$work/prometheus/usr/bin && promtool --version
}

# limit is only there to end what hangs, be it the tests of one package or a script.
limit=${limit:-20m}

# By default the race detector maps new shadow memory for each large allocation, which costs page faults. Clearing it is faster.
export GORACE="clear_shadow_mmap_threshold=$((64 << 20)) ${GORACE:-}"

# releases has the commits of all releases, the oldest first.
releases=(1285f40ab88982ebe89633504e2e8dc89749afe0 5b328008c5cd490879d7b67b434b09adde0c3193 b827db0d1d8cb669638f66cd39a98bf81434a085
	7bdbcdd19ade0b0c1e2f8f12c9bb886df78a93a4 af1f6804f20aa14910e4153aa829f8f41b889e41)
latest_release=${releases[${#releases[@]} - 1]}

# slow_under_race has the packages that take minutes under the race detector.
slow_under_race=(./cmd/connect ./internal/storage/diskstate ./internal/test/shards ./internal/test/situations ./internal/test/torture
	./node ./statemachine/smtest)

# module is the directory of the module that is tested.
module=.

# tests runs go test, with -v to count, and shows the packages and what failed.
tests() {
	local code=0 log=$work/tests.log
	go test -C "$module" -timeout "$limit" -v "$@" >"$log" 2>&1 || code=$?
	if ((code == 0)); then
		grep -E '^(ok|\?)[[:space:]]' "$log" || true
	else
		grep -vE '^ *(=== (RUN|PAUSE|CONT|NAME)|--- (PASS|SKIP))' "$log" | tail -n 300
		printf '\nIn short:\n'
		# With -v, what a test says stands after a line with its name, before the line that it has failed.
		awk '/^=== (RUN|NAME|CONT) / { name = $3 }
			/^ +[^ ]+\.go:[0-9]+: / { said[name] = said[name] $0 "\n" }
			/^ *--- FAIL: / { printf "%s\n%s", $0, said[$3] }
			/^FAIL[[:space:]]|^panic: |^[^ ]+\.go:[0-9]+:[0-9]+: /' "$log" | cut -c 1-500
	fi
	printf '%s\n' "$(grep -c '^--- PASS' "$log") tests passed," \
		"$(grep -c '^--- FAIL' "$log") failed, $(grep -c '^--- SKIP' "$log") skipped"
	grep -B 1 '^--- SKIP' "$log" | grep -v '^--' | sed 's/^ *[^ ]*: /skipped: /' | sort | uniq -c || true
	return "$code"
}

# test_step NAME ARGUMENTS... is a step that runs go test. Its tests are counted in its place. It stays counted
# as failed where no test is to blame, as when something does not build.
test_step() {
	local name=$1 failed_before=$failed good bad
	shift
	step "$name" tests "$@"
	good=$(grep -c '^--- PASS' "$work/tests.log") || true
	bad=$(grep -c '^--- FAIL' "$work/tests.log") || true
	((failed > failed_before)) || passed=$((passed - 1))
	((bad == 0)) || failed=$((failed - 1))
	passed=$((passed + good))
	failed=$((failed + bad))
}

# staticcheck DIRECTORY PACKAGES... uses a version that is known to work with the Go version of go.mod.
staticcheck() { (cd "$1" && shift && go run honnef.co/go/tools/cmd/staticcheck@v0.8.2 "$@"); }

# bench_packages lists the packages of the benchmark module, except etcd and dragonboat, which take minutes to compile.
bench_packages() { go list -C bench ./... | grep -vE '/systems/(etcd|dragonboat)'; }
