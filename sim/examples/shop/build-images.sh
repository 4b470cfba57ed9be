#!/usr/bin/env bash
# Builds the images of compose.yaml into images/, from installed Debian packages. Needs no root, container engine or
# registry.
set -euo pipefail
cd "$(dirname "$0")"
umask 022

packages=(umoci skopeo busybox gosu postgresql redis-server python3-psycopg2)
for package in "${packages[@]}"; do
    if [ "$(dpkg-query --show --showformat '${db:Status-Status}' "$package" 2> /dev/null)" != installed ]; then
        echo "$package is missing; run: apt-get install ${packages[*]}" >&2
        exit 1
    fi
done

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
# A fixed time gives the same digests for the same packages.
created=2024-01-01T00:00:00Z

# copy LAYER PATH...: copies installed files and directories into a layer.
copy() {
    mkdir -p "$work/$1"
    tar --create --dereference --directory=/ --exclude={__pycache__,test,man,'config-3*'} -- "${@:2}" |
        tar --extract --directory="$work/$1"
}

# copy_libraries LAYER: adds the shared libraries that a layer needs and the base lacks.
copy_libraries() {
    local library
    # ldd fails on scripts and static binaries. It must find Debian's libraries, not those of another compiler.
    { LD_LIBRARY_PATH=/lib/x86_64-linux-gnu find "$work/$1" -type f \( -executable -o -name '*.so' \) -exec ldd {} + 2> /dev/null || true; } |
        sed -nE 's|.*\s(/usr)?(/lib\S+) \(0x.*|usr\2|p' | sort -u |
        while read -r library; do
            [ -e "$work/base/$library" ] || copy "$1" "$library"
        done
}

# add_layer LAYER LAYOUT OPTION...: adds a layer to an OCI layout, and applies options of `umoci config`.
add_layer() {
    copy_libraries "$1"
    tar --create --file="$work/layer.tar" --directory="$work/$1" \
        --sort=name --owner=0 --group=0 --numeric-owner --mtime="$created" .
    umoci raw add-layer --image "$2" --history.created "$created" "$work/layer.tar"
    umoci config --image "$2" --no-history --created "$created" "${@:3}"
    umoci gc --layout "$2"
}

build_base() {
    local root=$work/base name
    copy base usr/bin/busybox
    for name in $(busybox --list); do
        [ "$name" = busybox ] || ln -s busybox "$root/usr/bin/$name"
    done
    mkdir "$root"/{etc,root,run,var}
    mkdir --mode=1777 "$root/tmp"
    ln -s usr/{bin,lib,lib64} "$root"
    ln -s ../run "$root/var/run"
    cat > "$root/etc/passwd" << END
root:x:0:0::/root:/bin/sh
shop:x:997:997::/app:/bin/sh
redis:x:998:998::/:/bin/sh
postgres:x:999:999::/var/lib/postgresql:/bin/sh
END
    printf '%s:x:%s:\n' root 0 shop 997 redis 998 postgres 999 > "$root/etc/group"
    printf '%s\n' 'passwd: files' 'group: files' 'hosts: files dns' > "$root/etc/nsswitch.conf"
    umoci init --layout "$work/base-image"
    umoci new --image "$work/base-image"
    add_layer base "$work/base-image" --config.env PATH=/usr/bin
}

build_app() {
    local python
    python=$(basename "$(realpath /usr/bin/python3)")
    copy app usr/bin/python3 "usr/lib/$python" usr/lib/python3/dist-packages/psycopg2
    install -D --mode=644 --target-directory="$work/app/app" app/*.py
    # Without .pyc files, every start in every seed would compile its imports.
    /usr/bin/python3 -m compileall -q --invalidation-mode unchecked-hash -s "$work/app" -p / "$work/app"
    cp -r "$work/base-image" images/shop-app
    add_layer app images/shop-app --config.user shop --config.workingdir /app
}

build_postgres() {
    local version home
    version=$(printf '%s\n' /usr/lib/postgresql/*/bin/postgres | cut -d/ -f5 | sort -n | tail -1)
    home=usr/lib/postgresql/$version
    copy postgres "$home"/bin/{postgres,initdb,pg_ctl,pg_isready,psql} "$home"/lib/{plpgsql,dict_snowball}.so \
        "usr/share/postgresql/$version" usr/share/zoneinfo/UTC usr/bin/locale usr/sbin/gosu
    install postgres/entrypoint.sh "$work/postgres/usr/bin"
    mkdir -p "$work/postgres"/{var/lib/postgresql,docker-entrypoint-initdb.d}
    cp -r "$work/base-image" images/shop-postgres
    add_layer postgres images/shop-postgres --config.entrypoint entrypoint.sh --config.cmd postgres \
        --config.env "PATH=/$home/bin:/usr/bin:/usr/sbin" --config.env PGDATA=/var/lib/postgresql/data \
        --config.env TZ=UTC --config.volume /var/lib/postgresql --config.stopsignal SIGINT
}

# This image has the format of `docker save`.
build_redis() {
    copy redis usr/bin/redis-{server,cli}
    cp -r "$work/base-image" "$work/redis-image"
    add_layer redis "$work/redis-image" --config.user redis --config.cmd redis-server
    skopeo copy --quiet "oci:$work/redis-image:latest" docker-archive:images/shop-redis.tar:shop-redis:latest
}

rm -rf images
mkdir images
build_base
build_app
build_postgres
build_redis
# umoci creates files that only their owner can read.
chmod -R a+rX images
du -sh images/*
