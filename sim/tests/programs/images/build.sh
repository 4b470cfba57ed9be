#!/usr/bin/env bash
# Usage: build.sh DIRECTORY system|busybox. Builds a test image: its files as `root.tar`, the OCI layout `layout`, and
# the archive `saved.tar`, as `docker save` writes it. `system` copies this machine's shell, utilities and C library, and
# needs only a C compiler. `busybox` needs busybox and musl-gcc.
set -euo pipefail
source=$(realpath "$(dirname "$0")")
cd "$1"
umask 022
mkdir -p root/{bin,etc,run,var,app/{old/nested,cache},libc} layout/blobs/sha256
mkdir --mode=1777 root/tmp
ln -s /run root/var/run
if [ "$2" = busybox ]; then
    cp "$(type -P busybox)" root/bin
    for name in $(busybox --list); do
        [ "$name" = busybox ] || ln -s busybox "root/bin/$name"
    done
    compiler=musl-gcc
    loader=/lib/ld-musl-x86_64.so.1
else
    for name in sh cat env false find grep hostname id ln ls mkdir mv rm sed sleep sort sync test touch true whoami; do
        cp "$(type -P "$name")" root/bin
    done
    compiler=cc
    loader=/lib64/ld-linux-x86-64.so.2
fi
find root/bin -type f -exec ldd {} + | grep -oP '\s\K/\S+' | sort -u |
    xargs cp --parents --dereference --target-directory=root
# The real machine has no interpreter at this path.
cp --dereference "$loader" root/libc
for name in users lookup peer; do
    "$compiler" -w "-Wl,--dynamic-linker=/libc/${loader##*/}" -o "root/bin/$name" "$source/$name.c"
done
printf '%s\n' root:x:0:0::/root:/bin/sh app:x:70:71::/app:/bin/sh > root/etc/passwd
printf '%s\n' root:x:0: app:x:71: ssl:x:5:app > root/etc/group
for name in config doomed old/nested/file cache/file; do
    echo original > "root/app/$name"
done
tar --create --file=root.tar --directory=root --owner=0 --group=0 --numeric-owner .

digest() { sha256sum "$1" | cut -d' ' -f1; }

# add_blob FILE MEDIA_TYPE: copies FILE into the layout, and prints the fields of its descriptor.
add_blob() {
    cp "$1" "layout/blobs/sha256/$(digest "$1")"
    printf '"mediaType": "application/vnd.oci.image.%s", "digest": "sha256:%s", "size": %s' \
        "$2" "$(digest "$1")" "$(stat --format=%s "$1")"
}

cat > config.json <<JSON
{"architecture": "amd64", "os": "linux", "rootfs": {"type": "layers", "diff_ids": ["sha256:$(digest root.tar)"]},
 "config": {"WorkingDir": "/app", "Env": ["GREETING=hello"], "Entrypoint": ["env", "VIA=entrypoint"], "Cmd": ["sleep", "9999"]}}
JSON
cat > image.json <<JSON
{"schemaVersion": 2, "config": {$(add_blob config.json config.v1+json)}, "layers": [{$(add_blob root.tar layer.v1.tar)}]}
JSON
cat > layout/index.json <<JSON
{"schemaVersion": 2,
 "manifests": [{$(add_blob image.json manifest.v1+json), "annotations": {"org.opencontainers.image.ref.name": "latest"}}]}
JSON
echo '{"imageLayoutVersion": "1.0.0"}' > layout/oci-layout
echo '[{"Config": "config.json", "RepoTags": ["test:latest"], "Layers": ["root.tar"]}]' > manifest.json
tar --create --file=saved.tar manifest.json config.json root.tar
