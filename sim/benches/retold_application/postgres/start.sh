#!/bin/sh
# Creates the cluster if there is none, and runs PostgreSQL.
set -eu
volume=/var/lib/postgresql

if [ "$(id -u)" = 0 ]; then
    chown postgres:postgres $volume
    exec gosu postgres "$0"
fi

if [ ! -d $volume/data ]; then
    # Only a complete cluster gets the final name, so an interrupted start begins again.
    rm -rf $volume/partial
    initdb --no-sync --no-locale --encoding=UTF8 --auth=trust --username=postgres $volume/partial
    echo 'host all all all trust' >> $volume/partial/pg_hba.conf
    sync
    mv $volume/partial $volume/data
fi
sync $volume
# After a power loss this file can be empty, which PostgreSQL refuses.
rm -f $volume/data/postmaster.pid

exec postgres -D $volume/data -c listen_addresses='*' -c unix_socket_directories= -c shared_buffers=16MB \
    -c max_files_per_process=128 -c recovery_init_sync_method=syncfs
