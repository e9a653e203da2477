# shellcheck shell=bash
# The manual as a website: ./dev docs. Sourced by ./dev.

DOCS=$CACHE/docs
DOCS_TOOLS=(mdbook=0.5.2 mdbook-mermaid=0.17.0)

# Installs the pinned tools. Without micromamba, those on PATH are used.
add_mdbook() {
  local prefix=$DOCS/tools
  [ "$(cat "$prefix/packages.txt" 2>/dev/null)" != "${DOCS_TOOLS[*]}" ] || return 0
  if have micromamba; then
    rm -rf -- "$prefix"
    if micromamba create --yes --quiet --prefix "$prefix" --channel conda-forge "${DOCS_TOOLS[@]}" >&2; then
      echo "${DOCS_TOOLS[*]}" >"$prefix/packages.txt"
      return
    fi
  fi
  if have mdbook && have mdbook-mermaid; then return; fi
  red "mdbook or mdbook-mermaid is missing. With micromamba, ./dev downloads both from conda-forge."
  red "To compile them instead: cargo install --locked ${DOCS_TOOLS[*]/=/@}"
  exit 3
}

cmd_docs() {
  no_arguments "$@"
  add_mdbook
  have python3 || { red "python3 is missing: apt-get install python3"; exit 3; }
  PATH=$DOCS/tools/bin:$PATH
  must_step "manual" 10 python3 -B "$ROOT/.ci/manual.py" "$DOCS/site"
  echo "$DOCS/site/index.html"
}
