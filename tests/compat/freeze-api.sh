#!/usr/bin/env bash
# Replaces the API snapshot with that of this checkout. The snapshot's README lists the other steps.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
old=$(basename tests/compat/api-*)
if [ "$old" != "api-$version" ]; then
  git mv "tests/compat/$old" "tests/compat/api-$version"
  git grep -lzF "$old" | xargs -0 sed -i "s/${old//./\\.}/api-$version/g"
fi

sdks=$PWD/tests/compat/sdks/$version
mkdir -p "$sdks"
git archive --prefix=bessemer/ -o "$sdks/python.tar.gz" HEAD:sdk/python/src/bessemer
git archive --prefix=bessemer/ -o "$sdks/node.tar.gz" HEAD:sdk/node package.json lib

# With this variable, each test writes its list before it reads it.
export BESSEMER_FREEZE_API=1
./dev cargo test --workspace --tests released_
for suite in metrics outputs sdks; do
  ./dev test "tests/operations/test_released_$suite.py"
done
./dev test tests/operations/test_monitoring.py -k released
