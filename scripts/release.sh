#!/usr/bin/env bash
# Builds archives of connect from the commit HEAD, and writes them and SHA256SUMS to a new directory.
# The same commit and the same versions of Go and Git produce the same bytes. Uncommitted changes are ignored.
set -euo pipefail

fail() { echo "release.sh: $*" >&2 && exit 2; }

(($# >= 2)) || fail "usage: scripts/release.sh VERSION DIRECTORY [OS/ARCH...]"
version=$1 output=$2
shift 2
(($# > 0)) || set -- {linux,darwin}/{amd64,arm64}

[[ $version =~ ^v[01](\.(0|[1-9][0-9]*)){2}$ ]] || fail "version '$version': want v0.MINOR.PATCH or v1.MINOR.PATCH"
[[ ! -e $output ]] || fail "$output already exists"
for platform; do
	[[ $platform =~ ^(linux|darwin)/(amd64|arm64)$ ]] || fail "platform '$platform': want {linux,darwin}/{amd64,arm64}"
done

root=$(dirname "${BASH_SOURCE[0]}")/..
if tagged=$(git -C "$root" rev-parse -q --verify "refs/tags/$version^{commit}"); then
	[[ $tagged == $(git -C "$root" rev-parse HEAD) ]] || fail "the tag $version is not at HEAD; check it out first"
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir "$work/archives"
git clone -q --no-tags --no-checkout "$root" "$work/source"

# Override the user's settings that would change the output.
export GIT_CONFIG_GLOBAL=/dev/null GIT_CONFIG_NOSYSTEM=1 LC_ALL=C
export CGO_ENABLED=0 GOFLAGS=-mod=readonly GOWORK=off GOAMD64=v1 GOARM64=v8.0 GOFIPS140=off
[[ -z $(go env GOEXPERIMENT) ]] || fail "GOEXPERIMENT must be unset"

# The go command stamps the binary with the tag, which connect version reports and connect new requires.
git -C "$work/source" reset -q --hard
git -C "$work/source" tag "$version"

for platform; do
	name=connect-$version-${platform/\//-}
	GOOS=${platform%/*} GOARCH=${platform#*/} \
		go build -C "$work/source" -trimpath -buildvcs=true -gcflags=all=-dwarf=false -ldflags='-s -w' -o "$work/connect" ./cmd/connect
	# Unlike tar, git archive records fixed owners and the time of the commit.
	git -C "$work/source" -c tar.umask=022 archive -o "$work/archives/$name.tar.gz" --prefix="$name/" --add-file="$work/connect" \
		HEAD LICENSE CHANGELOG.md example/deploy/chart
done

checksum=(sha256sum)
command -v sha256sum >/dev/null || checksum=(shasum -a 256)
(cd "$work/archives" && "${checksum[@]}" -- *.tar.gz | tee SHA256SUMS)
mkdir -p -- "$(dirname -- "$output")"
mv -- "$work/archives" "$output"
