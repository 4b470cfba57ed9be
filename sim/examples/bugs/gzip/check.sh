#!/bin/sh
# The original or the compressed file has all the data.
expected=$(seq 1000)
[ "$(cat numbers)" = "$expected" ] || [ "$(gzip -dc numbers.gz)" = "$expected" ]
