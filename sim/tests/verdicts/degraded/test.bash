#!/bin/bash
# An ordinary test of service.c, which reports only through its exit code. With the argument `prints`, it
# prints its write, with an unknown outcome after any status but 200.
event() { [ -z "$style" ] || echo "{\"type\": \"$1\", \"process\": 0, \"f\": \"write\", \"key\": \"a\", \"value\": 1}"; }
style=$1

event invoke
exec 3<> /dev/tcp/n1/8080 || exit
printf 'PUT /a HTTP/1.1\r\nContent-Length: 1\r\n\r\n1' >&3
read -r -t 1 _ status _ <&3
[ "$status" = 200 ] || exit
event ok
