# Dedicated runners: an Auto Scaling group for each pool. They keep no state.

locals {
  runner_tags = { for pool in keys(var.runners) : pool => merge(var.tags, { Name = "${var.name}-runner-${pool}" }) }
}

resource "aws_secretsmanager_secret" "runner" {
  for_each    = var.runners
  name_prefix = "${var.name}-runner-${each.key}-"
  description = "Token and CA certificate of the Bessemer runners of a pool"
  tags        = local.runner_tags[each.key]
}

resource "aws_iam_role" "runner" {
  for_each           = var.runners
  name_prefix        = "${var.name}-runner-"
  assume_role_policy = data.aws_iam_policy_document.assumed_by_ec2.json
  tags               = local.runner_tags[each.key]
}

data "aws_iam_policy_document" "runner" {
  for_each = var.runners

  statement {
    sid       = "ReadOwnSecret"
    actions   = ["secretsmanager:GetSecretValue"]
    resources = [aws_secretsmanager_secret.runner[each.key].arn]
  }
  statement {
    sid       = "ReadPackages"
    actions   = ["s3:GetObject"]
    resources = ["${aws_s3_bucket.this.arn}/packages/*"]
  }
}

resource "aws_iam_role_policy" "runner" {
  for_each = var.runners
  name     = "bessemer"
  role     = aws_iam_role.runner[each.key].name
  policy   = data.aws_iam_policy_document.runner[each.key].json
}

resource "aws_iam_instance_profile" "runner" {
  for_each    = var.runners
  name_prefix = "${var.name}-runner-"
  role        = aws_iam_role.runner[each.key].name
  tags        = local.runner_tags[each.key]
}

resource "aws_launch_template" "runner" {
  for_each               = var.runners
  name_prefix            = "${var.name}-runner-${each.key}-"
  image_id               = local.ami_id
  instance_type          = each.value.instance_type
  key_name               = try(var.ssh.key_name, null)
  update_default_version = true
  tags                   = local.runner_tags[each.key]

  user_data = base64encode(templatefile("${path.module}/boot/user-data.tftpl", {
    converge = file("${path.module}/boot/converge.sh")
    machine = merge(local.machine, {
      ROLE      = "runner"
      SECRET_ID = aws_secretsmanager_secret.runner[each.key].arn
    })
    settings = merge(
      {
        nodes = join(",", [for ip in local.node_ips : "https://${ip}:${local.api_port}"])
        pools = each.key
        slots = each.value.slots
      },
      local.container_settings,
      length(var.monitoring_cidrs) > 0 ? { ops_listen = "0.0.0.0:${local.ops_port}" } : {},
      each.value.settings,
    )
  }))

  iam_instance_profile {
    arn = aws_iam_instance_profile.runner[each.key].arn
  }

  network_interfaces {
    associate_public_ip_address = local.is_public
    security_groups             = [aws_security_group.runner.id]
    delete_on_termination       = true
  }

  metadata_options {
    http_endpoint               = "enabled"
    http_tokens                 = "required"
    http_put_response_hop_limit = 1
  }

  block_device_mappings {
    device_name = data.aws_ami.selected.root_device_name

    ebs {
      volume_type           = "gp3"
      volume_size           = each.value.volume_gib
      encrypted             = true
      delete_on_termination = true
    }
  }

  dynamic "tag_specifications" {
    for_each = ["instance", "volume"]

    content {
      resource_type = tag_specifications.value
      tags          = local.runner_tags[each.key]
    }
  }
}

resource "aws_autoscaling_group" "runner" {
  for_each            = var.runners
  name                = "${var.name}-runner-${each.key}"
  vpc_zone_identifier = local.subnet_ids
  min_size            = each.value.count
  max_size            = each.value.count
  # Rebalancing would interrupt running tasks.
  suspended_processes = ["AZRebalance"]

  launch_template {
    id      = aws_launch_template.runner[each.key].id
    version = aws_launch_template.runner[each.key].latest_version
  }
}
