#!/bin/sh
# The command `bessemer` of the npm package. It replaces itself with the program, so that the program
# gets the signals.

system=$(uname -sm)
case $system in
  "Linux x86_64") package=bessemer-worker-linux-x64 ;;
  "Linux aarch64") package=bessemer-worker-linux-arm64 ;;
  *)
    echo "error: this package has no program for $system. See \"Developing on a Mac or Windows\" in docs/start/install.md" >&2
    exit 2 ;;
esac
launcher=$(readlink -f -- "$0")
program=${launcher%/*/bin/*}/$package/bin/bessemer
if [ ! -x "$program" ]; then
  echo "error: the package $package is not installed. Install its tarball with \`npm install --save-optional\`, and do not omit optional dependencies" >&2
  exit 2
fi

# npx forwards SIGTERM only to the shell in which it runs this command. Debian's shell then exits
# without passing it on, so the kernel is asked to send SIGTERM when that shell has exited.
case "${npm_lifecycle_event:-} ${npm_lifecycle_script:-}" in
  "npx "*bessemer*)
    if setpriv --pdeathsig TERM true 2>/dev/null; then exec setpriv --pdeathsig TERM "$program" "$@"; fi ;;
esac
exec "$program" "$@"
