# shellcheck shell=bash
# Linters for Python, shell and JavaScript. Sourced by ./dev. Files in .ci/lint-exempt.txt are not checked.

LINT_VENV=$CACHE/venv-lint
PIPELINE=examples/document-pipeline
CONSOLE_PREFIX=$CACHE/console-tools
CONSOLE_TOOLS=(biome=2.4.10 typescript=5.9.3)

# Every file of the checkout that is not exempt, relative to its root. Needs no git history.
lintable_files() {
  find . \( -name .git -o -name target -o -name .venv -o -name __pycache__ \) -prune \
    -o -type f -printf '%P\n' | grep -vxFf .ci/lint-exempt.txt | sort
}

# New files named *.$1, or without an extension and with a #! line that matches $2.
new_scripts() {
  local file
  while IFS= read -r file; do
    case ${file##*/} in
      *."$1") echo "$file" ;;
      *.*) ;;
      *) if [ -x "$file" ] && head -n 1 "$file" | grep -qaE "^#!.*$2"; then echo "$file"; fi ;;
    esac
  done < <(lintable_files)
}

new_python() { new_scripts py python; }
new_shell() { new_scripts sh '\b(ba|da)?sh\b'; }

# Tests need no annotations: tests/ except tests/bench, jepsen/, and test_*.py anywhere.
new_python_tools() { new_python | sed -E '\#^tests/bench/#b; \#^(tests|jepsen)/|(^|/)test_[^/]*$#d'; }

# Also for the files that are exempt from ruff.
check_python() {
  python3 -c 'import ast, sys
for path in sys.argv[1:]:
    ast.parse(open(path, encoding="utf-8").read(), path)' "$ROOT"/tests/*.py "$ROOT"/tests/*/*.py "$ROOT"/jepsen/*.py
}

lint_ruff() { new_python | xargs -r -d '\n' "$LINT_VENV/bin/ruff" check --no-cache; }

# One file at a time: scripts in different folders may have the same name.
lint_mypy() {
  { new_python_tools | sed -E "\#^(sdk/python/src|$PIPELINE)/#d"; echo sdk/python/src/bessemer; } |
    xargs -d '\n' -n 1 "$LINT_VENV/bin/mypy" --cache-dir "$CACHE/mypy"
}

# As its reader would check it: with its tests, the types of its packages, and none of our settings.
lint_pipeline() {
  local venv=$LINT_VENV/document-pipeline
  make_venv "$venv" "$PIPELINE/requirements.txt"
  MYPYPATH=sdk/python/src "$LINT_VENV/bin/mypy" --config-file= --strict --follow-imports=silent \
    --python-executable "$venv/bin/python3" --cache-dir "$CACHE/mypy/document-pipeline" "$PIPELINE"
}

lint_shell() { new_shell | xargs -r -d '\n' shellcheck; }

# Installs the tools from conda-forge. Without micromamba, it reports the check $1 as skipped.
add_console_tools() {
  if [ "$(cat "$CONSOLE_PREFIX/packages.txt" 2>/dev/null)" = "${CONSOLE_TOOLS[*]}" ]; then return; fi
  if ! have micromamba; then
    skipped "$1" "micromamba is missing; it installs ${CONSOLE_TOOLS[*]} from conda-forge"
    return "$STATUS_SKIPPED"
  fi
  rm -rf -- "$CONSOLE_PREFIX"
  micromamba create --yes --quiet --prefix "$CONSOLE_PREFIX" --channel conda-forge "${CONSOLE_TOOLS[@]}" || return
  echo "${CONSOLE_TOOLS[*]}" >"$CONSOLE_PREFIX/packages.txt"
}

# Writes the manual's references of the Python and Node SDKs, or checks them with --check.
sdk_references() {
  local generate=("$LINT_VENV/bin/python3" -B "$ROOT/sdk/reference" "$@")
  "${generate[@]}" python || return
  add_console_tools "Node's reference" || return
  env PATH="$CONSOLE_PREFIX/bin:$PATH" "${generate[@]}" node
}

# Format, lint and types of the console, Node's loader and SDK.
lint_javascript() {
  add_console_tools "biome and tsc" || return
  (
    cd "$ROOT/crates/console" || exit
    export CONDA_PREFIX=$CONSOLE_PREFIX PATH=$CONSOLE_PREFIX/bin:$PATH
    biome ci --error-on-warnings && tsc --project . || exit
    cd "$ROOT/sdk/node" || exit
    biome ci --error-on-warnings && tsc --project . || exit
    cd "$ROOT/crates/runner/src/process/warm" || exit
    biome ci --error-on-warnings &&
      tsc --allowJs --checkJs --noEmit --strict --lib es2020,webworker --module node16 \
        "$ROOT/sdk/node/node.d.ts" node.d.ts loader.cjs
  )
}

lint() {
  must_step "linters" 20 make_venv "$LINT_VENV" "$ROOT/.ci/requirements-lint.txt"
  step "Python syntax" 5 check_python
  step "ruff" 2 lint_ruff
  step "mypy" 15 lint_mypy
  step "mypy of the document pipeline" 30 lint_pipeline
  step "generated SDK files" 1 python3 -B "$ROOT/sdk/generate" --check
  step "SDK references" 5 sdk_references --check
  step "shellcheck" 5 lint_shell
  step "biome and tsc" 20 lint_javascript
}
