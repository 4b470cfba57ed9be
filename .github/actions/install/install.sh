#!/usr/bin/env bash
# The step of action.yml, which passes its inputs as INSTALL_*.
set -euo pipefail

fail() {
    echo "::error title=Install Wavetank::$1"
    exit 1
}

download() {
    curl --fail --silent --show-error --location --retry 3 --output "$downloads/$1" "$url/$1" ||
        fail "could not download $url/$1; check the inputs 'version' and 'url'"
}

[ "$(uname -sm)" = "Linux x86_64" ] || fail "the packages are for Linux x86_64, and this runner is $(uname -sm)"
version=${INSTALL_VERSION#v}
[[ $version =~ ^[0-9]+\.[0-9]+\.[0-9]+[-+.[:alnum:]]*$ ]] ||
    fail "'$INSTALL_VERSION' is not a release; set the input 'version', such as 0.3.0"
[ -n "$INSTALL_URL$INSTALL_REPOSITORY" ] || fail "a local copy of this action has no repository; set the input 'url'"
url=${INSTALL_URL:-$GITHUB_SERVER_URL/$INSTALL_REPOSITORY/releases/download/v$version}
url=${url%/}
package=wavetank-$version-x86_64-linux.tar.gz
downloads=$(mktemp --directory --tmpdir="$RUNNER_TEMP")
trap 'rm -rf "$downloads"' EXIT

expected=${INSTALL_SHA256,,}
if [ -z "$expected" ]; then
    download SHA256SUMS
    expected=$(awk -v name="$package" '$2 == name { print $1 }' "$downloads/SHA256SUMS")
    [ -n "$expected" ] || fail "$url/SHA256SUMS does not list $package"
fi
download "$package"
actual=$(sha256sum < "$downloads/$package" | cut -d ' ' -f 1)
[ "$actual" = "$expected" ] || fail "the SHA-256 of $url/$package is $actual, not $expected"

directory=$(realpath --canonicalize-missing "${INSTALL_DIRECTORY:-$RUNNER_TEMP/wavetank}")
mkdir -p "$directory"
tar --extract --gzip --file "$downloads/$package" --strip-components 1 --directory "$directory"
"$directory/bin/wavetank" --version
echo "$directory/bin" >> "$GITHUB_PATH"
