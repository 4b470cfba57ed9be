# shellcheck shell=bash
# Helpers for the CI scripts; source this file. A step either runs or fails. The only exception is `skip`, which
# accepts the names in .ci/allowed-skips and no others.

ci_dir=$(realpath "$(dirname "${BASH_SOURCE[0]}")")

# The commit of the last release, 0.3.0.
# shellcheck disable=SC2034  # used by the scripts that source this file
last_release=0c0c88daf359584a3ffcb332f63d164ab687cc6a

# The Cargo profile of the slow steps, and the program that they test.
export CI_PROFILE=${CI_PROFILE:-release}
export WAVETANK=${WAVETANK:-${ci_dir%/*}/target/${CI_PROFILE/dev/debug}/wavetank}

# fail MESSAGE: prints MESSAGE and exits with 1.
fail() {
    echo "FAILED   $1" >&2
    exit 1
}

# need TOOL...: fails unless every TOOL is on PATH.
need() {
    local tool
    for tool in "$@"; do
        command -v "$tool" >/dev/null || fail "$0 needs \`$tool\`, which is not on PATH; install it"
    done
}

# need_commit HASH: fetches the commit if the clone is shallow, and fails if that is impossible.
need_commit() {
    git cat-file -e "$1^{commit}" 2>/dev/null || git fetch --quiet --depth 1 origin "$1" ||
        fail "$0 needs commit $1; use a clone with the full history"
}

# skip NAME REASON: reports that the check NAME did not run, and appends that to the file $CI_SKIP_LOG if it is set.
# Fails unless .ci/allowed-skips lists NAME.
skip() {
    awk -v name="$1" '!/^#/ && NF > 1 && $1 == name { found = 1 } END { exit !found }' "$ci_dir/allowed-skips" ||
        fail "$1 did not run ($2), and .ci/allowed-skips does not list it"
    echo "SKIPPED  $1: $2" | tee -a "${CI_SKIP_LOG:-/dev/null}"
}

# print_skips: prints every skip recorded in $CI_SKIP_LOG.
print_skips() {
    if [ -s "$CI_SKIP_LOG" ]; then
        echo "These checks did not run; .ci/allowed-skips explains why that is allowed:"
        cat "$CI_SKIP_LOG"
    else
        echo "Nothing was skipped."
    fi
}

# apt_get ARG...: runs apt-get as root, one call at a time. DPkg::Lock::Timeout waits for other users of dpkg, but
# does not cover the lock that `apt-get update` takes, hence flock.
apt_get() {
    local sudo=()
    [ "$(id -u)" = 0 ] || sudo=(sudo)
    flock --close /var/lib/apt "${sudo[@]}" env DEBIAN_FRONTEND=noninteractive \
        apt-get -o DPkg::Lock::Timeout=600 -o Acquire::Retries=3 "$@"
}

# install_packages PACKAGE...: installs the missing Debian packages without starting their services, and fails if
# apt-get does. Without root or apt-get it installs nothing, so the caller must still check its tools with `need`.
install_packages() {
    if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
        return 0
    fi
    local package missing=()
    for package in "$@"; do
        [ "$(dpkg-query --show --showformat '${db:Status-Status}' "$package" 2>/dev/null)" = installed ] ||
            missing+=("$package")
    done
    [ ${#missing[@]} != 0 ] || return 0
    if [ ! -e /usr/sbin/policy-rc.d ]; then
        printf '#!/bin/sh\nexit 101\n' > /usr/sbin/policy-rc.d
        chmod +x /usr/sbin/policy-rc.d
    fi
    # One unreachable source fails the update, yet the others may have the packages.
    apt_get update -qq || echo "apt-get update failed; installing from the existing package lists" >&2
    apt_get install -qq -y --no-install-recommends "${missing[@]}" >/dev/null ||
        fail "apt-get could not install ${missing[*]}"
}

# conda_create PREFIX PACKAGE...: installs from conda-forge into PREFIX. Calls share micromamba's package cache,
# so they run one at a time.
conda_create() {
    flock --close "$ci_dir" micromamba create --quiet --yes --prefix "$1" --channel conda-forge "${@:2}"
}

# steps_for_paths: reads the names of changed files, and prints the steps that .ci/slow-paths selects for them.
steps_for_paths() {
    awk '
        NR == FNR { if (NF && !/^#/) rules[++count] = $0; next }
        {
            for (i = 1; i <= count; i++) {
                split(rules[i], sides, / *: */)
                if (!(i in matched) && $0 ~ "^(" sides[1] ")") matched[i] = sides[2]
            }
        }
        END { for (i in matched) print matched[i] }
    ' "$ci_dir/slow-paths" - | xargs --no-run-if-empty printf '%s\n' | sort -u
}
