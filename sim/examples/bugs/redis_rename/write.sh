#!/bin/sh
# Prints OK when Redis has promised to keep a key: after SET if APPENDONLY=yes, and otherwise after SAVE.
set -e
sh start.sh
if [ "${APPENDONLY:-no}" = yes ]; then
    redis-cli set greeting hello
else
    redis-cli set greeting hello > /dev/null
    redis-cli save
fi
redis-cli shutdown nosave
