#!/bin/sh
# An acknowledged write survives a restart.
grep -qx OK "$WAVETANK_STDOUT" || exit 0
sh start.sh || exit 1
value=$(redis-cli get greeting)
redis-cli shutdown nosave
echo "greeting is \"$value\""
[ "$value" = hello ]
