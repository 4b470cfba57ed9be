#!/usr/bin/env bash
# Usage: build.sh DIRECTORY. Builds the test image from Debian's busybox, glibc and musl: its files as `root.tar`, the
# OCI layout `layout`, and the archive `saved.tar`.
set -euo pipefail
source=$(realpath "$(dirname "$0")")
cd "$1"
umask 022
mkdir -p root/{bin,etc,run,var,app/{old/nested,cache},libc}
mkdir --mode=1777 root/tmp
ln -s /run root/var/run
cp "$(command -v busybox)" root/bin
for name in $(busybox --list); do
    [ "$name" = busybox ] || ln -s busybox "root/bin/$name"
done
ldd root/bin/busybox | grep -o '/[^ ]*' | xargs cp --parents --dereference --target-directory=root
# The real machine has no interpreter at this path.
cp --dereference /lib/ld-musl-x86_64.so.1 root/libc
for name in users lookup; do
    musl-gcc -Wall -Werror -o "root/bin/$name" "$source/$name.c"
done
patchelf --set-interpreter /libc/ld-musl-x86_64.so.1 root/bin/{users,lookup}
printf '%s\n' root:x:0:0::/root:/bin/sh app:x:70:71::/app:/bin/sh > root/etc/passwd
printf '%s\n' root:x:0: app:x:71: ssl:x:5:app > root/etc/group
for name in config doomed old/nested/file cache/file; do
    echo original > "root/app/$name"
done
tar --create --file=root.tar --directory=root --owner=0 --group=0 --numeric-owner .
umoci init --layout layout
umoci new --image layout
umoci raw add-layer --image layout root.tar
umoci config --image layout --config.workingdir /app --config.env GREETING=hello \
    --config.entrypoint env --config.entrypoint VIA=entrypoint --config.cmd sleep --config.cmd 9999
skopeo copy --quiet oci:layout:latest docker-archive:saved.tar:test:latest
