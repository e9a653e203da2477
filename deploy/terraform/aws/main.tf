# What nodes and runners share.

locals {
  api_port  = 8080
  peer_port = 7080
  ops_port  = 9080

  tags   = merge(var.tags, { Name = var.name })
  ami_id = var.ami_id == null ? data.aws_ami.debian[0].id : var.ami_id

  package_sha256 = filesha256(var.package_file)

  # A checkout on Windows may have CRLF line endings.
  boot = { for name in ["converge.sh", "fleet.py", "user-data.tftpl"] : name => replace(file("${path.module}/boot/${name}"), "\r\n", "\n") }

  ecr_settings = length(var.ecr_repositories) == 0 ? {} : {
    container_credential_helpers = join(",", [for prefix in var.ecr_repositories : "${prefix}=ecr-login"])
  }
  ecr_arns = [
    for part in [for prefix in var.ecr_repositories : regex("^(?P<account>\\d+)\\.dkr\\.ecr\\.(?P<region>[^.]+)[^/]+/(?P<path>.+)$", prefix)] :
    "arn:${data.aws_partition.current.partition}:ecr:${part.region}:${part.account}:repository/${part.path}"
  ]
  ecr_policies = data.aws_iam_policy_document.ecr[*].json

  container_settings = merge(local.ecr_settings, {
    container_engine = "/var/run/docker.sock"
    # Without these, code that names no image gets bessemer/RUNTIME, which is never pulled.
    container_images = "=debian:stable-slim,sh=debian:stable-slim,bash=debian:stable-slim,python=python:3-slim,node=node:lts-slim,ruby=ruby:slim,binary=debian:stable-slim,go=debian:stable-slim,php=php:cli,perl=perl:slim,java=eclipse-temurin:21-jre"
  })

  # Read by boot/converge.sh and boot/fleet.py.
  machine = {
    AWS_REGION     = data.aws_region.current.region
    PACKAGE_BUCKET = aws_s3_bucket.this.bucket
    PACKAGE_KEY    = aws_s3_object.package.key
    PACKAGE_SHA256 = local.package_sha256
    FLEET_KEY      = aws_s3_object.fleet.key
    FLEET_SHA256   = sha256(local.boot["fleet.py"])
    GROUP_PREFIX   = local.group_prefix
  }
}

data "aws_region" "current" {}

data "aws_partition" "current" {}

data "aws_ami" "debian" {
  count       = var.ami_id == null ? 1 : 0
  most_recent = true
  # The Debian project's account.
  owners = ["136693071363"]

  filter {
    name   = "name"
    values = ["debian-12-amd64-*"]
  }
}

data "aws_ami" "selected" {
  include_deprecated = true

  filter {
    name   = "image-id"
    values = [local.ami_id]
  }
}

data "aws_iam_policy_document" "assumed_by_ec2" {
  statement {
    actions = ["sts:AssumeRole"]

    principals {
      type        = "Service"
      identifiers = ["ec2.amazonaws.com"]
    }
  }
}

data "aws_iam_policy_document" "ecr" {
  count = length(var.ecr_repositories) > 0 ? 1 : 0

  statement {
    sid       = "LogInToEcr"
    actions   = ["ecr:GetAuthorizationToken"]
    resources = ["*"]
  }
  statement {
    sid       = "PullImages"
    actions   = ["ecr:BatchCheckLayerAvailability", "ecr:BatchGetImage", "ecr:GetDownloadUrlForLayer"]
    resources = flatten([for arn in local.ecr_arns : [arn, "${arn}/*"]])
  }
}
