#!/bin/bash
# A client of service.c. Its argument selects how it reports, and what it does.
# Several styles go to the clients in order.
style=${*:WAVETANK_CLIENT % $# + 1:1}

# request METHOD KEY [VALUE]: sets `status` and `body`.
request() {
    local reply timeout=(-t 1)
    [ "$style" != no_timeout ] || timeout=()
    status=000
    exec 3<> /dev/tcp/n1/8080 || return 1
    printf '%s /%s HTTP/1.1\r\nContent-Length: %d\r\n\r\n%s' "$1" "$2" ${#3} "$3" >&3
    IFS= read -r "${timeout[@]}" -d '' reply <&3
    exec 3>&-
    status=${reply:9:3}
    body=${reply#*$'\r\n\r\n'}
    [ "$status" = 200 ] || [ "$status" = 404 ]
}

event() { echo "{\"type\": \"$1\", \"process\": 0, \"f\": \"$2\", \"key\": \"$3\", \"value\": $4}"; }

# The next two print the short form.
read_key() { request GET "$1" && echo "{\"f\": \"read\", \"key\": \"$1\", \"out\": ${body:-${2:-null}}}"; }
write_key() { request PUT "$1" "$2" && echo "{\"f\": \"write\", \"key\": \"$1\", \"in\": $2}"; }

case $style in
    once_in_any_phase | embedded) [ ! -e started ] && : > started || exit ;;
esac

case $WAVETANK_PHASE/$style in
    */embedded) event invoke write a 1; event ok write a 1; sleep 100 ;;
    */exit_code) request PUT a 1 ;;
    load/imports) request PUT a 1 ;;
    after/imports) request GET a && [ "$status" = 200 ] ;;
    load/fresh)
        key=k$WAVETANK_RUN
        event invoke read "$key" null; request GET "$key" || exit; event ok read "$key" "${body:-100}"
        event invoke write "$key" 1; request PUT "$key" 1 || exit; event ok write "$key" 1
        ;;
    after/fresh) ;;
    after/lock | after/once_unread) ;;
    load/lock)
        event invoke acquire l null
        request PUT l 1 || { event fail acquire l null; exit 1; }
        event ok acquire l null; event invoke release l null; event ok release l null
        ;;
    load/cas)
        read_key a || exit
        event invoke cas a "[${body:-null}, $WAVETANK_RUN]"
        old=${body:-null}
        if request PUT a "$WAVETANK_RUN"; then result=ok; else result=fail; fi
        event $result cas a "[$old, $WAVETANK_RUN]"
        ;;
    after/stock) read_key a 100 ;;
    after/*) read_key a ;;
    load/hangs) write_key a 1; event invoke write a 2; sleep 1000 ;;
    load/hangs_silently) request PUT a 1; [ "$WAVETANK_RUN" = 0 ] || sleep 1000 ;;
    load/saves_hint)
        [ ! -e started ] && : > started || exit
        while write_key "$(cat hint 2> /dev/null || echo a)" 1; do sleep 0.1; done
        echo b > hint
        exit 1
        ;;
    load/reader) while sleep 0.1; do read_key a; done ;;
    load/short) write_key a "$WAVETANK_RUN" ;;
    load/stock) read_key a 100 && write_key a $((${body:-100} - 1)) ;;
    load/hides_errors) write_key a "$WAVETANK_RUN"; read_key a; true ;;
    load/writes_twice) if [ "$WAVETANK_RUN" -lt 2 ]; then write_key a "$WAVETANK_RUN"; else read_key a; fi ;;
    load/once_silent)
        request PUT create_500 1 || exit
        while sleep 0.1; do request PUT a 1; done
        ;;
    load/steady | load/no_timeout | load/once_*)
        # These cannot start twice. The server refuses those that create a key, with the status in that key.
        case $style in
            once_409 | once_500) request PUT "create_${style#once_}" 1 || exit ;;
            once_each) request PUT "create_409_$WAVETANK_CLIENT" 1 || exit ;;
            once_both) [ ! -e started ] && : > started && request PUT create_409 1 || exit ;;
            once_locally | once_unread | once_impatient) [ ! -e started ] && : > started || exit ;;
        esac
        for ((value = WAVETANK_RUN * 1000; ; value++)); do
            event invoke write a $value
            if request PUT a $value; then result=ok; else result=info; fi
            event $result write a $value
            [ $result/"$style" != info/once_impatient ] || exit 1
            sleep 0.1
        done
        ;;
esac
