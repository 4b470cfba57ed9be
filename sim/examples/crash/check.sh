#!/bin/sh
# db has the new text. Until the command has printed "saved", it may also have the old one.
text=$(cat db)
echo "db has \"$text\""
[ "$text" = new ] || { [ "$text" = old ] && ! grep -q saved "$WAVETANK_STDOUT"; }
