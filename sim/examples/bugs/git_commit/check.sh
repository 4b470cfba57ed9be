#!/bin/sh
# The repository is intact, and HEAD is the old or the new commit.
set -e
cd repo
git fsck --full --no-dangling
git show HEAD:notes.txt | grep -qx -e old -e new
