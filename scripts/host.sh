#!/usr/bin/env bash
# Runs a command in a copy of the checkout, as another kind of machine would. It requires root on Debian or Ubuntu.
#
#   scripts/host.sh container go test ./...
#
#   container  as root with Docker's default capabilities, on overlayfs, without .git, with GOMAXPROCS=16 and 1,024 open files
#   user       as an unprivileged user on tmpfs, with Git, in a clone that belongs to root. TMPDIR is a symbolic link with a space
#              and an accent, and the environment has settings for Connect and OpenTelemetry.
#
# Both have no other programs than those that the README names, and so no cgo; Go's default settings; only loopback; 64 MiB in /dev/shm; and a
# space in the path of the checkout.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

fail() { echo "host.sh: $*" >&2 && exit 2; }

# The script runs itself again in new namespaces, with this first argument and the scratch directory.
scratch=
if [[ ${1:-} == --unshared ]]; then scratch=$2 && shift 2; fi

[[ $# -ge 2 && $1 =~ ^(container|user)$ ]] || fail "usage: scripts/host.sh container|user COMMAND..."
((EUID == 0)) || fail "mounts require root"

# The first process creates the scratch directory, and removes it once the namespaces and their mounts are gone.
if [[ -z $scratch ]]; then
	go mod download
	scratch=$(mktemp -d)
	trap 'rm -rf "$scratch"' EXIT
	unshare --mount --net bash scripts/host.sh --unshared "$scratch" "$@"
	exit
fi

kind=$1
shift

# root becomes /mnt. That path is the same in every run, which the build cache requires.
root=$scratch/root
checkout="the checkout"
variables=(HOME=/mnt/home PATH=/mnt/bin:/mnt/go/bin GOCACHE=/mnt/cache GOMODCACHE=/mnt/modules)
nobody=65534

mount_root() {
	mkdir "$root"
	if [[ $kind == container ]]; then
		mkdir "$scratch"/{lower,upper,work}
		mount -t overlay -o "lowerdir=$scratch/lower,upperdir=$scratch/upper,workdir=$scratch/work" overlay "$root"
	else
		mount -t tmpfs -o mode=755 tmpfs "$root"
	fi
	mkdir "$root"/{bin,cache,go,home,modules,"$checkout"}
	mkdir -m 1777 "$root/tmp"
}

# copy_checkout includes uncommitted changes, so a tracked file may be missing.
copy_checkout() {
	git ls-files -z --cached --others --exclude-standard | tar -c --null --ignore-failed-read -T - | tar -x -C "$root/$checkout"
}

# install_programs links the programs that the README names, and mounts Go with its caches. Builds without cgo share little with the
# user's build cache, so they have their own.
install_programs() {
	local program cache=${XDG_CACHE_HOME:-$HOME/.cache}/connect/host-cache
	for program in $(dpkg -L bash coreutils grep sed | grep -E '^(/usr)?/bin/.'); do ln -sf "$program" "$root/bin"; done

	mkdir -p "$cache"
	mount --bind "$cache" "$root/cache"
	mount --bind -o ro "$(go env GOROOT)" "$root/go"
	mount --bind -o ro "$(go env GOMODCACHE)" "$root/modules"
}

# prepare_container and prepare_user set privileges to the arguments of setpriv.
prepare_container() {
	local capabilities=-all,+audit_write,+chown,+dac_override,+fowner,+fsetid,+kill,+mknod,+net_bind_service,+net_raw
	capabilities+=,+setfcap,+setgid,+setpcap,+setuid,+sys_chroot
	privileges=(--inh-caps=-all --bounding-set="$capabilities")
	variables+=(GOMAXPROCS=16)
	ulimit -n 1024
}

prepare_user() {
	privileges=(--reuid="$nobody" --regid="$nobody" --clear-groups)
	chown -R $nobody:$nobody "$root"/{cache,home}

	git init -q "$root/$checkout"
	ln -s "$(command -v git)" "$root/bin"

	mkdir -m 1777 "$root/tmp/José's files"
	ln -s "José's files" "$root/tmp/José's link"
	variables+=("TMPDIR=/tmp/José's link" CONNECT_CONFIG=/missing.toml CONNECT_TOKEN=other OTEL_EXPORTER_OTLP_PROTOCOL=grpc)
}

umask 022
ip link set lo up
mount_root
copy_checkout
install_programs
"prepare_$kind"

mount --rbind "$root" /mnt
mount --bind /mnt/tmp /tmp
mount -t tmpfs -o size=64m tmpfs /dev/shm
cd "/mnt/$checkout"
exec setpriv "${privileges[@]}" env -i "${variables[@]}" "$@"
