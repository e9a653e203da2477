# What nodes and runners share.

locals {
  api_port  = 8080
  peer_port = 7080
  ops_port  = 9080

  tags   = merge(var.tags, { Name = var.name })
  ami_id = var.ami_id == null ? data.aws_ami.debian[0].id : var.ami_id

  package_sha256 = filesha256(var.package_file)

  container_settings = {
    container_engine = "/var/run/docker.sock"
    # Without these, code that names no image gets bessemer/RUNTIME, which is never pulled.
    container_images = "=debian:stable-slim,sh=debian:stable-slim,bash=debian:stable-slim,python=python:3-slim,node=node:lts-slim,ruby=ruby:slim"
  }

  # Read by boot/converge.sh.
  machine = {
    AWS_REGION     = data.aws_region.current.region
    PACKAGE_BUCKET = aws_s3_bucket.this.bucket
    PACKAGE_KEY    = aws_s3_object.package.key
    PACKAGE_SHA256 = local.package_sha256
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
