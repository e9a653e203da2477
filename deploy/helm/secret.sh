#!/bin/bash
# Prints the chart's Secret, from a directory of `bessemer cluster init`. It leaves out the CA key.
set -euo pipefail

fail() { echo "error: $*" >&2; exit 2; }
[[ $# -eq 1 && $1 != -* ]] || fail "usage: secret.sh DIRECTORY | kubectl apply --server-side -f -"
[ -f "$1/inventory.toml" ] || fail "$1 was not written by bessemer cluster init"
cd "$1"

data="" seen=" " release="" namespace=""
# Highest id first: a replacement has the host of the node that it replaces.
for id in $(printf '%s\n' node-* | sed -n 's/^node-\([0-9][0-9]*\)$/\1/p' | sort -rn); do
  host=$(sed -n 's/^peer_advertise = "\(.*\):[0-9]*"$/\1/p' "node-$id/bessemer.toml")
  [[ $host =~ ^(([a-z0-9-]+)-[0-9]+)\.([a-z0-9-]+)-nodes\.([a-z0-9-]+)\.svc(\.|$) && ${BASH_REMATCH[2]} = "${BASH_REMATCH[3]}" ]] ||
    fail "node $id has the host $host. Give cluster init hosts of the form RELEASE-0.RELEASE-nodes.NAMESPACE.svc"
  pod=${BASH_REMATCH[1]}
  : "${release:=${BASH_REMATCH[2]}}" "${namespace:=${BASH_REMATCH[4]}}"
  [ "$release $namespace" = "${BASH_REMATCH[2]} ${BASH_REMATCH[4]}" ] ||
    fail "node $id has the host $host, but others belong to release $release in namespace $namespace"
  [[ $seen != *" $pod "* ]] || continue
  seen+="$pod "
  for file in bessemer.toml node.pem node.key ca.pem admin.token encryption.key; do
    data+="  $pod.$file: $(base64 <"node-$id/$file" | tr -d '\n')"$'\n'
  done
done
[ -n "$data" ] || fail "$1 has no node directory"

cat <<END
apiVersion: v1
kind: Secret
metadata:
  name: "$release-nodes"
  namespace: "$namespace"
data:
$data
END
