# shellcheck shell=bash
# Which files each part of .ci/run reads, and which inputs have already passed. Sourced by .ci/run.
#
# Invariant: a part counts as passed only for the exact files, tools and settings that it ran with.
# Whenever those cannot be determined, the part runs.

PASSED=${XDG_CACHE_HOME:-$HOME/.cache}/bessemer/ci-passed
# A pass expires, because system packages, downloads and security advisories change too.
PASS_DAYS_MAX=7

# A regular expression for the start of a path, and the parts that read such files. The first match
# counts, and a path without a match selects every part. `lint` and `tooling` read every file, so
# "-" stands for these two alone.
CLAIMS="\
(ARCHITECTURE|CHANGELOG|CONTRIBUTING|RELEASING|SECURITY)[.]md$ -
([.]github/|ruff[.]toml$|mypy[.]ini$|tests/tooling/)           -
docs/reference/                                                clippy rust python
(docs/|README[.]md$)                                           python
crates/runner/tests/                                           clippy rust python
crates/[^/]+/(tests|transcripts)/                              clippy rust
tools/(simulator|xtask)/(examples|src|tests)/                  clippy rust
tests/fuzz/(corpus|fuzz_targets)/                              clippy rust
sdk/(python/src/bessemer/_|node/lib/)runtime/                  clippy rust python faults
(tests/compat/|sdk/generate/)                                  clippy rust python faults
(tests/[^/]+[.](py|txt)$|pytest[.]ini$)                        python faults
tests/(bench|celery_suite|clients|console|deploy|incidents)/   python faults
tests/celery_applications/                                     python faults
tests/(conformance|operations|sdk_python|testkit)/             python faults
(deploy/|examples/|jepsen/|sdk/)                               python faults"

# Prints those paths of standard input that the part $1 reads.
read_by() {
  PART=$1 CLAIMS=$CLAIMS awk '
    BEGIN {
      part = ENVIRON["PART"]
      count = split(ENVIRON["CLAIMS"], rows, "\n")
      for (i = 1; i <= count; i++) {
        split(rows[i], words, " ")
        pattern[i] = "^" words[1]
        reads[i] = part == "lint" || part == "tooling" || index(rows[i] " ", " " part " ")
      }
    }
    {
      for (i = 1; i <= count && $0 !~ pattern[i]; i++) continue
      if (i > count || reads[i]) print
    }'
}

# A digest of the names, modes and contents of the files that the part $1 reads, committed or not.
# Fails outside a git checkout.
files_digest() (
  set -o pipefail
  [ -e .git ] || exit
  files=$(git -c core.quotePath=false ls-files --cached --others --exclude-standard | read_by "$1" |
    grep -vxFf <(git -c core.quotePath=false ls-files --deleted) | LC_ALL=C sort -u) || exit
  { xargs -d '\n' stat -c '%a %N' -- <<<"$files" && xargs -d '\n' sha256sum -- <<<"$files"; } |
    sha256sum | cut -c 1-32
)

# A digest of the tools and the environment variables that can change a result.
machine_digest() {
  local tool
  {
    uname -srm
    id -u
    for tool in rustc cargo-nextest python3 node docker; do "$tool" --version 2>/dev/null; done
    for tool in beanstalkd cargo-deny chromium-headless-shell go nginx promtool ruby shellcheck; do
      if tool=$(command -v "$tool"); then stat --dereference -c '%n %s %Y' "$tool"; fi
    done
    env | grep -E '^(BEANSTALKD|BESSEMER|CARGO|JEMALLOC|NEXTEST|OPENAPI|PYTEST|PYTHON|ROCKSDB|RUST|TEST)' | sort
  } | sha256sum | cut -c 1-16
}

# The file that records a pass of the part $1 with the files digest $2.
pass_file() { echo "$PASSED/$1-$2-$(machine_digest)"; }

forget_old_passes() {
  mkdir -p "$PASSED"
  find "$PASSED" -type f -mmin +$((PASS_DAYS_MAX * 24 * 60)) -delete
}
