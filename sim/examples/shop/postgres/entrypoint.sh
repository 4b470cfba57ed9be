#!/bin/sh
# Drops root, creates the database at the first start, and execs its arguments.
set -eu

if [ "$(id -u)" = 0 ]; then
    mkdir -p /run/postgresql
    chown postgres:postgres "${PGDATA%/*}" /run/postgresql
    exec gosu postgres "$0" "$@"
fi

# A power loss can leave a lock file empty, and PostgreSQL then refuses to start. No other server uses this volume.
rm -f "$PGDATA/postmaster.pid" /run/postgresql/.s.PGSQL.5432.lock

if [ ! -d "$PGDATA" ]; then
    # The directory gets its name last, so that an interrupted first start is repeated.
    staging=$PGDATA.new
    rm -rf "$staging"
    initdb --pgdata="$staging" --username=postgres --auth=trust --encoding=UTF8 --no-locale --no-sync --no-instructions
    echo "host all all all trust" >> "$staging/pg_hba.conf"
    # The last two save thousands of syscalls per start.
    printf '%s\n' "listen_addresses = '*'" "max_files_per_process = 128" "recovery_init_sync_method = syncfs" \
        >> "$staging/postgresql.conf"

    pg_ctl --pgdata="$staging" --options="-c listen_addresses= -c fsync=off -c shared_buffers=16MB" start
    for script in /docker-entrypoint-initdb.d/*.sql; do
        [ ! -e "$script" ] || psql --username=postgres --set=ON_ERROR_STOP=1 --file="$script"
    done
    pg_ctl --pgdata="$staging" stop

    sync
    mv "$staging" "$PGDATA"
fi
# Makes the rename durable, even if the previous start crashed right after it.
sync "${PGDATA%/*}"

exec "$@"
