#!/bin/sh
# Starts redis in the current directory. With `rewrite`, it also rewrites the append-only file.
port=26380
redis-server --port $port --bind 127.0.0.1 --loglevel warning --save '' --appendonly yes --appendfsync always >&2 &
until [ "$(redis-cli -p $port ping 2> /dev/null)" = PONG ]; do
    kill -0 $! 2> /dev/null || exit 1
    sleep 0.1
done
if [ "$1" = rewrite ]; then
    redis-cli -p $port bgrewriteaof
    sleep 1
fi
redis-cli -p $port shutdown nosave
