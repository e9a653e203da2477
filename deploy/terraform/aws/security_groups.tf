# Every permitted connection. Nothing else reaches a machine, even at its public address.

locals {
  groups = {
    node   = aws_security_group.node.id
    lb     = aws_security_group.lb.id
    runner = aws_security_group.runner.id
  }

  between_groups = {
    "Raft"          = { from = "node", to = "node", port = local.peer_port }
    "API for tasks" = { from = "node", to = "node", port = local.api_port }
    "API for LB"    = { from = "lb", to = "node", port = local.api_port }
    "Health checks" = { from = "lb", to = "node", port = local.ops_port }
    "Runners"       = { from = "runner", to = "node", port = local.api_port }
  }

  clients = merge(
    var.client_cidrs == null ? { vpc = local.vpc_cidr } : { for cidr in toset(var.client_cidrs) : cidr => cidr },
    { for peer in var.peers : peer.cidr => peer.cidr if peer.api_access },
  )

  from_networks = merge(flatten([
    [for to in ["lb", "node"] : {
      for name, cidr in local.clients : "API of ${to} for ${name}" => { to = to, port = local.api_port, cidr = cidr }
    }],
    [for to in ["node", "runner"] : {
      for cidr in toset(var.monitoring_cidrs) : "Metrics of ${to} for ${cidr}" => { to = to, port = local.ops_port, cidr = cidr }
    }],
    [for to in ["node", "runner"] : {
      for cidr in toset(try(var.ssh.cidrs, [])) : "SSH of ${to} for ${cidr}" => { to = to, port = 22, cidr = cidr }
    }],
  ])...)
}

resource "aws_security_group" "node" {
  name_prefix = "${var.name}-node-"
  description = "Bessemer nodes"
  vpc_id      = local.vpc_id
  tags        = merge(var.tags, { Name = "${var.name}-node" })
}

resource "aws_security_group" "lb" {
  name_prefix = "${var.name}-lb-"
  description = "Bessemer load balancer"
  vpc_id      = local.vpc_id
  tags        = merge(var.tags, { Name = "${var.name}-lb" })
}

resource "aws_security_group" "runner" {
  name_prefix = "${var.name}-runner-"
  description = "Bessemer runners"
  vpc_id      = local.vpc_id
  tags        = merge(var.tags, { Name = "${var.name}-runner" })
}

resource "aws_vpc_security_group_ingress_rule" "from_group" {
  for_each                     = local.between_groups
  description                  = each.key
  security_group_id            = local.groups[each.value.to]
  referenced_security_group_id = local.groups[each.value.from]
  ip_protocol                  = "tcp"
  from_port                    = each.value.port
  to_port                      = each.value.port
  tags                         = var.tags
}

resource "aws_vpc_security_group_egress_rule" "to_group" {
  for_each                     = local.between_groups
  description                  = each.key
  security_group_id            = local.groups[each.value.from]
  referenced_security_group_id = local.groups[each.value.to]
  ip_protocol                  = "tcp"
  from_port                    = each.value.port
  to_port                      = each.value.port
  tags                         = var.tags
}

resource "aws_vpc_security_group_ingress_rule" "from_network" {
  for_each          = local.from_networks
  description       = each.key
  security_group_id = local.groups[each.value.to]
  cidr_ipv4         = each.value.cidr
  ip_protocol       = "tcp"
  from_port         = each.value.port
  to_port           = each.value.port
  tags              = var.tags
}

resource "aws_vpc_security_group_egress_rule" "to_network" {
  for_each = {
    for pair in setproduct(["node", "runner"], distinct(var.outbound_cidrs)) :
    "${pair[0]} to ${pair[1]}" => { from = pair[0], cidr = pair[1] }
  }
  description       = each.key
  security_group_id = local.groups[each.value.from]
  cidr_ipv4         = each.value.cidr
  ip_protocol       = "-1"
  tags              = var.tags
}
