#!/bin/sh
# Creates a repository with one commit and a staged change.
set -e
git init --quiet repo
cd repo
git config user.name Example
git config user.email example@example.com
git config maintenance.auto false
echo old > notes.txt
git add notes.txt
git commit --quiet --message old
echo new > notes.txt
git add notes.txt
