# shellcheck shell=bash
# The tests of deploy/terraform and deploy/helm, for ./dev deploy-test. Sourced by ./dev.

CLOUD=$CACHE/cloud
TERRAFORM_TOOLS=(opentofu=1.11.5 terraform-provider-aws=6.46)
HELM_TOOLS=(kubernetes-helm=4.2.0 kubernetes-server=1.34.3 kubernetes-client=1.34.3 etcd=3.4.16)

# Runs tests/deploy/test_$1*.py with the conda-forge packages that follow, or reports a skip.
cloud_unittest() {
  local name=$1 prefix=$CLOUD/$1
  shift
  if [ "$(cat "$prefix/packages.txt" 2>/dev/null)" != "$*" ]; then
    if ! have micromamba; then
      skipped "deploy: $name" "micromamba is missing; it installs $* from conda-forge"
      return "$STATUS_SKIPPED"
    fi
    rm -rf -- "$prefix"
    micromamba create --yes --quiet --prefix "$prefix" --channel conda-forge "$@"
    echo "$*" >"$prefix/packages.txt"
  fi
  PATH=$CLOUD/venv/bin:$prefix/bin:$PATH deploy_unittest "$name" 3600
}

test_terraform() {
  require_packages age debootstrap iproute2 python3-venv
  cloud_unittest terraform "${TERRAFORM_TOOLS[@]}"
}

test_helm() {
  require_packages age busybox-static iproute2 openssl python3-venv
  cloud_unittest helm "${HELM_TOOLS[@]}"
}
