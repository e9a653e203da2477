#!/bin/sh
# Counts the words of the payload, and keeps a report in the image's working directory.
set -eu

echo "$(wc -w <"$PAYLOAD_FILE") words" >report.txt
echo "$(whoami) in $PWD, home $HOME: $(cat report.txt)"
