# Nodes. A node is its volume, interface and secret; its instance is disposable.

locals {
  node_tags = [for index in range(var.node_count) : merge(var.tags, { Name = "${var.name}-node-${index}" })]
  node_ips  = aws_network_interface.node[*].private_ip

  # Below the mount point, which has lost+found.
  data_dir = "/var/lib/bessemer/data"

  egress_ips = [
    for interface in slice(aws_network_interface.node, 0, var.egress.addresses) :
    one(setsubtract(interface.private_ips, [interface.private_ip]))
  ]

  node_settings = [
    for index, ip in local.node_ips : merge(
      {
        data_dir           = local.data_dir
        ops_listen         = "${ip}:${local.ops_port}"
        public_url         = local.api_url
        drain_delay_ms     = 15000
        runner_slots       = var.node_task_slots
        runner_tokens_file = "/etc/bessemer/runner.tokens"
        backup_target      = local.backup_target
        backup_interval_s  = var.backup.interval_s
        backup_keep        = var.backup.keep
      },
      length(var.backup.recipients) > 0 ? { backup_recipients = jsonencode(var.backup.recipients) } : {},
      # Process tasks could read the instance role's credentials.
      var.node_task_slots > 0 ? local.container_settings : {},
      index < var.egress.addresses ? {
        egress_addresses = "${local.egress_ips[index]}=${aws_eip.egress[index].public_ip}"
        egress_echo_url  = var.egress.echo_url
      } : {},
      index < var.egress.addresses && var.node_task_slots > 0 ? { egress_subnet = var.egress.task_subnet } : {},
      var.node_settings,
    )
  ]

  restore_path = var.restore == null ? null : trimprefix(var.restore.source, "s3://")
}

resource "aws_ebs_volume" "data" {
  count             = var.node_count
  availability_zone = local.zones[count.index % 3]
  type              = "gp3"
  size              = var.data_volume.gib
  iops              = var.data_volume.iops
  throughput        = var.data_volume.throughput
  encrypted         = true
  tags              = local.node_tags[count.index]

  lifecycle {
    prevent_destroy = true

    precondition {
      condition     = length(distinct(local.zones)) == 3
      error_message = "The subnets must be in three different availability zones, so that the cluster survives the loss of one."
    }
  }
}

resource "aws_network_interface" "node" {
  count           = var.node_count
  subnet_id       = local.subnet_ids[count.index % 3]
  security_groups = [aws_security_group.node.id]
  # A secondary address for egress.
  private_ips_count = count.index < var.egress.addresses ? 1 : 0
  tags              = local.node_tags[count.index]

  lifecycle {
    prevent_destroy = true
  }
}

# The source of the machine's own traffic, and of projects without egress addresses.
resource "aws_eip" "node" {
  count                     = local.is_public ? var.node_count : 0
  domain                    = "vpc"
  network_interface         = aws_network_interface.node[count.index].id
  associate_with_private_ip = local.node_ips[count.index]
  tags                      = local.node_tags[count.index]
  depends_on                = [aws_internet_gateway.this]

  lifecycle {
    prevent_destroy = true
  }
}

resource "aws_eip" "egress" {
  count                     = var.egress.addresses
  domain                    = "vpc"
  network_interface         = aws_network_interface.node[count.index].id
  associate_with_private_ip = local.egress_ips[count.index]
  tags                      = merge(var.tags, { Name = "${var.name}-egress-${count.index}" })
  depends_on                = [aws_internet_gateway.this]

  lifecycle {
    prevent_destroy = true
  }
}

# `stack.py publish` sets the value, which so stays out of the state.
resource "aws_secretsmanager_secret" "node" {
  count       = var.node_count
  name_prefix = "${var.name}-node-${count.index}-"
  description = "Configuration, certificate and keys of a Bessemer node"
  tags        = local.node_tags[count.index]
}

# Not part of the nodes' secrets, whose earlier versions stay readable.
resource "aws_secretsmanager_secret" "identity" {
  count                   = try(var.restore.encrypted, false) ? 1 : 0
  name_prefix             = "${var.name}-restore-"
  description             = "Private key of the Bessemer backup that is being restored"
  recovery_window_in_days = 0
  tags                    = local.tags
}

resource "aws_iam_role" "node" {
  count              = var.node_count
  name_prefix        = "${var.name}-node-${count.index}-"
  assume_role_policy = data.aws_iam_policy_document.assumed_by_ec2.json
  tags               = local.node_tags[count.index]
}

data "aws_iam_policy_document" "node" {
  count                   = var.node_count
  source_policy_documents = concat(var.node_task_slots > 0 ? local.ecr_policies : [], data.aws_iam_policy_document.scaling[*].json)

  statement {
    sid       = "ReadOwnSecret"
    actions   = ["secretsmanager:GetSecretValue"]
    resources = concat([aws_secretsmanager_secret.node[count.index].arn], aws_secretsmanager_secret.identity[*].arn)
  }
  statement {
    sid       = "ReadPackages"
    actions   = ["s3:GetObject"]
    resources = ["${aws_s3_bucket.this.arn}/packages/*"]
  }
  statement {
    sid       = "ListBackups"
    actions   = ["s3:ListBucket"]
    resources = [aws_s3_bucket.this.arn]
  }
  statement {
    sid       = "KeepBackups"
    actions   = ["s3:GetObject", "s3:PutObject", "s3:AbortMultipartUpload", "s3:DeleteObject"]
    resources = ["${aws_s3_bucket.this.arn}/${local.backup_prefix}*"]
  }

  dynamic "statement" {
    for_each = compact([local.restore_path])

    content {
      sid       = "ReadBackupToRestore"
      actions   = ["s3:GetObject"]
      resources = ["arn:${data.aws_partition.current.partition}:s3:::${statement.value}"]
    }
  }
}

resource "aws_iam_role_policy" "node" {
  count  = var.node_count
  name   = "bessemer"
  role   = aws_iam_role.node[count.index].name
  policy = data.aws_iam_policy_document.node[count.index].json
}

resource "aws_iam_instance_profile" "node" {
  count       = var.node_count
  name_prefix = "${var.name}-node-${count.index}-"
  role        = aws_iam_role.node[count.index].name
  tags        = local.node_tags[count.index]
}

resource "aws_instance" "node" {
  count                = var.node_count
  ami                  = local.ami_id
  instance_type        = var.node_instance_type
  key_name             = try(var.ssh.key_name, null)
  iam_instance_profile = aws_iam_instance_profile.node[count.index].name
  tags                 = local.node_tags[count.index]

  user_data = templatestring(local.boot["user-data.tftpl"], {
    converge = local.boot["converge.sh"]
    settings = local.node_settings[count.index]
    machine = merge(local.machine, {
      ROLE               = "node"
      SECRET_ID          = aws_secretsmanager_secret.node[count.index].arn
      VOLUME_ID          = aws_ebs_volume.data[count.index].id
      PRIVATE_IP         = local.node_ips[count.index]
      EGRESS_IP          = count.index < var.egress.addresses ? local.egress_ips[count.index] : ""
      RESTORE_SOURCE     = try(var.restore.source, "")
      RESTORE_PAUSED     = try(var.restore.paused, true)
      IDENTITY_SECRET_ID = join("", aws_secretsmanager_secret.identity[*].arn)
      NODE_URL           = "https://${local.node_ips[count.index]}:${local.api_port}"
    })
  })

  primary_network_interface {
    network_interface_id = aws_network_interface.node[count.index].id
  }

  # With one hop, a container gets no session token.
  metadata_options {
    http_endpoint               = "enabled"
    http_tokens                 = "required"
    http_put_response_hop_limit = 1
  }

  root_block_device {
    volume_type = "gp3"
    volume_size = var.root_volume_gib
    encrypted   = true
  }

  depends_on = [aws_eip.node, aws_eip.egress, aws_iam_role_policy.node]

  lifecycle {
    # Applying any of these would stop all nodes at once. They take effect when an instance is
    # replaced, which `stack.py roll` does for one node at a time.
    ignore_changes = [ami, instance_type, key_name, user_data, root_block_device]
  }
}

resource "aws_volume_attachment" "data" {
  count       = var.node_count
  instance_id = aws_instance.node[count.index].id
  volume_id   = aws_ebs_volume.data[count.index].id
  device_name = "/dev/sdf"
  # Lets the node hand over leadership and unmount.
  stop_instance_before_detaching = true
}
