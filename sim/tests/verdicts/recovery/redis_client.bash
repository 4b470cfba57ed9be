#!/bin/bash
# A client of redis. Its argument selects what it does.
event() { echo "{\"type\": \"$1\", \"process\": 0, \"f\": \"$2\", \"value\": $3}"; }
list() { redis-cli -e -h n1 lrange list 0 -1 | paste -s -d ,; }

case $WAVETANK_PHASE/$1/$WAVETANK_CLIENT in
    load/appends/*)
        for ((value = 0; ; value++)); do
            event invoke txn "[[\"append\", 1, $value]]"
            redis-cli -e -h n1 rpush list $value > /dev/null || exit
            event ok txn "[[\"append\", 1, $value]]"
            sleep 0.2
        done
        ;;
    after/appends/*) event invoke txn '[["r", 1, null]]' && event ok txn "[[\"r\", 1, [$(list)]]]" ;;
    load/*/0)
        event invoke enqueue "$WAVETANK_RUN"
        redis-cli -e -h n1 rpush list "$WAVETANK_RUN" > /dev/null && event ok enqueue "$WAVETANK_RUN"
        ;;
    load/blocks/*)
        event invoke dequeue null
        value=$(redis-cli -e -h n1 blpop list 0) && event ok dequeue "${value#list?}"
        ;;
    load/polls/*)
        event invoke dequeue null
        value=$(redis-cli -e -h n1 lpop list) || exit
        if [ "$value" ]; then event ok dequeue "$value"; else event fail dequeue null; fi
        ;;
    after/*/0) redis-cli -e -h n1 ping > /dev/null && event invoke drain null && event ok drain "[$(list)]" ;;
esac
