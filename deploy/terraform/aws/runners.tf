# Dedicated runners: an Auto Scaling group for each pool. They keep no state. boot/fleet.py sizes
# the groups and drains their instances.

locals {
  runner_tags = { for pool in keys(var.runners) : pool => merge(var.tags, { Name = "${var.name}-runner-${pool}" }) }

  group_prefix = "${var.name}-runner-"
  # By name, so that permissions exist before the instances do.
  group_arn_prefix = "arn:${data.aws_partition.current.partition}:autoscaling:${data.aws_region.current.region}:*:autoScalingGroup:*:autoScalingGroupName/${local.group_prefix}"
}

# For the nodes. They cannot change a group's minimum or maximum.
data "aws_iam_policy_document" "scaling" {
  count = length(var.runners) > 0 ? 1 : 0

  statement {
    sid       = "ReadGroups"
    actions   = ["autoscaling:DescribeAutoScalingGroups"]
    resources = ["*"]
  }
  statement {
    sid       = "SizeGroups"
    actions   = ["autoscaling:SetDesiredCapacity"]
    resources = [for pool in keys(var.runners) : "${local.group_arn_prefix}${pool}"]
  }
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
  for_each                = var.runners
  source_policy_documents = local.ecr_policies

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
  statement {
    sid       = "ReportDrain"
    actions   = ["autoscaling:CompleteLifecycleAction", "autoscaling:RecordLifecycleActionHeartbeat"]
    resources = ["${local.group_arn_prefix}${each.key}"]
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

  user_data = base64encode(templatestring(local.boot["user-data.tftpl"], {
    converge = local.boot["converge.sh"]
    machine = merge(local.machine, {
      ROLE      = "runner"
      POOL      = each.key
      SECRET_ID = aws_secretsmanager_secret.runner[each.key].arn
    })
    settings = merge(
      {
        nodes            = join(",", [for ip in local.node_ips : "https://${ip}:${local.api_port}"])
        pools            = each.key
        slots            = each.value.slots
        drain_on_stop_ms = each.value.drain_s * 1000
      },
      local.container_settings,
      length(var.monitoring_cidrs) > 0 ? { ops_listen = "0.0.0.0:${local.ops_port}" } : {},
      each.value.settings,
    )
  }))

  iam_instance_profile {
    arn = aws_iam_instance_profile.runner[each.key].arn
  }

  dynamic "instance_market_options" {
    for_each = each.value.spot ? ["spot"] : []

    content {
      market_type = instance_market_options.value
    }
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
  name                = "${local.group_prefix}${each.key}"
  vpc_zone_identifier = local.subnet_ids
  # Without desired_capacity, an apply keeps what the nodes have set.
  min_size = coalesce(each.value.count, each.value.min, 0)
  max_size = coalesce(each.value.count, each.value.max)
  # Rebalancing would interrupt running tasks.
  suspended_processes = ["AZRebalance"]

  launch_template {
    id      = aws_launch_template.runner[each.key].id
    version = aws_launch_template.runner[each.key].latest_version
  }

  # The nodes read these, so a change needs no roll.
  dynamic "tag" {
    for_each = {
      "bessemer:slots"            = lookup(each.value.settings, "slots", each.value.slots)
      "bessemer:scale-in-after-s" = each.value.scale_in_after_s
    }

    content {
      key                 = tag.key
      value               = tag.value
      propagate_at_launch = false
    }
  }
}

resource "aws_autoscaling_lifecycle_hook" "drain" {
  for_each               = var.runners
  name                   = "drain"
  autoscaling_group_name = aws_autoscaling_group.runner[each.key].name
  lifecycle_transition   = "autoscaling:EC2_INSTANCE_TERMINATING"
  default_result         = "CONTINUE"
  # Even with heartbeats, AWS waits at most 100 times this long.
  heartbeat_timeout = max(300, ceil(each.value.drain_s / 90))
}
