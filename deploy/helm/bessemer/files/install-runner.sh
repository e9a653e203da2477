#!/bin/sh
# Copies the program with its loader and libraries, so that it runs in an image with any C library.
set -eu

cp -f /usr/lib/*/ld-linux-*.so.* /opt/bessemer/ld.so
cp -f /usr/bin/bessemer /opt/bessemer/
/opt/bessemer/ld.so --list /usr/bin/bessemer | while read -r name _ path _; do
  case $name in lib*) cp -f "$path" /opt/bessemer/ ;; esac
done
