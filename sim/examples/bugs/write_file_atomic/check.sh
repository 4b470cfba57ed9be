#!/bin/sh
# settings.json is absent, or has the old or the new content.
[ ! -e settings.json ] || grep -qxF -e '{"theme":"light"}' -e '{"theme":"dark"}' settings.json
