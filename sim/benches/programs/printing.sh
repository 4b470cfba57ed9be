#!/bin/sh
# Prints lines of 100 bytes, and then idles. Argument: the total size.
yes "$(printf '%099d' 0)" | head --bytes "$1"
exec sleep infinity
