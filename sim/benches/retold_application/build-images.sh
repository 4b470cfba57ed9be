#!/usr/bin/env bash
# Builds three OCI layouts in images/ from installed Debian packages, without a container engine or registry.
set -euo pipefail
cd "$(dirname "$0")"
umask 022

packages=(umoci busybox gosu postgresql redis-server python3-psycopg2)
if ! dpkg --status "${packages[@]}" > /dev/null; then
    echo "run: apt-get install ${packages[*]}" >&2
    exit 1
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/root
epoch=2024-01-01T00:00:00Z

# take PATH...: copies installed files into the image.
take() {
    tar -C / -ch --exclude=__pycache__ --exclude=test --exclude=man --exclude='config-3*' "$@" | tar -C "$root" -x
}

# Starts an image with a shell, users and name resolution.
begin() {
    rm -rf "$root"
    mkdir -p "$root"/{data,etc,root,run,tmp,usr/lib,usr/lib64,var/lib}
    chmod 1777 "$root/tmp"
    ln -s usr/bin usr/lib usr/lib64 "$root"
    take usr/bin/busybox
    busybox --list | grep -vx busybox | xargs -I{} ln -s busybox "$root/usr/bin/{}"
    printf '%s\n' root:x:0:0::/root:/bin/sh postgres:x:999:999::/var/lib/postgresql:/bin/sh > "$root/etc/passwd"
    printf '%s\n' root:x:0: postgres:x:999: > "$root/etc/group"
    echo 'hosts: files dns' > "$root/etc/nsswitch.conf"
}

# finish NAME OPTION...: adds the shared libraries and writes the image, with options of `umoci config`.
finish() {
    local image=images/$1 libraries
    # ldd fails on scripts.
    mapfile -t libraries < <(find "$root" -type f \( -perm -u+x -o -name '*.so' \) -exec ldd {} + 2> /dev/null |
        grep -oE '/lib(64)?/[^ ]+ \(0x' | sed 's/ .*//; s/^/usr/' | sort -u)
    take "${libraries[@]}"
    tar -C "$root" -cf "$work/layer.tar" --sort=name --owner=0 --group=0 --numeric-owner --mtime=$epoch .
    umoci init --layout "$image"
    umoci new --image "$image"
    umoci raw add-layer --image "$image" --history.created $epoch "$work/layer.tar"
    umoci config --image "$image" --no-history --created $epoch "${@:2}"
    umoci gc --layout "$image"
}

rm -rf images
mkdir images

begin
take usr/bin/python3 usr/lib/python3.11 usr/lib/python3/dist-packages/psycopg2
install -D -m 644 -t "$root/app" app/*.py
/usr/bin/python3 -m compileall -q --invalidation-mode unchecked-hash -s "$root" -p / "$root/app" "$root/usr/lib"
finish retold-app --config.env PATH=/usr/bin --config.workingdir /app

begin
version=$(find /usr/lib/postgresql -mindepth 1 -maxdepth 1 -printf '%f\n' | sort -n | tail -1)
home=usr/lib/postgresql/$version
take "$home"/bin/{initdb,pg_isready,postgres} "$home"/lib/{dict_snowball,plpgsql}.so "usr/share/postgresql/$version" \
    usr/bin/locale usr/sbin/gosu usr/share/zoneinfo/UTC
mkdir "$root/var/lib/postgresql"
install postgres/start.sh "$root/usr/bin"
finish retold-postgres --config.env "PATH=/$home/bin:/usr/bin:/usr/sbin" --config.env TZ=UTC \
    --config.cmd start.sh --config.stopsignal SIGINT

begin
take usr/bin/redis-{cli,server}
ln -s redis-server "$root/usr/bin/redis-check-aof"
install redis/start.sh "$root/usr/bin"
finish retold-redis --config.env PATH=/usr/bin --config.cmd start.sh

# umoci leaves its files readable only by their owner.
chmod -R a+rX images
du -sh images/*
