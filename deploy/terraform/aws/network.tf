# A new VPC or an existing one, and its peerings.

locals {
  is_new_vpc = var.existing_vpc == null
  is_public  = local.is_new_vpc ? true : var.existing_vpc.public

  vpc_id          = local.is_new_vpc ? aws_vpc.this[0].id : var.existing_vpc.id
  vpc_cidr        = local.is_new_vpc ? var.vpc_cidr : data.aws_vpc.existing[0].cidr_block
  subnet_ids      = local.is_new_vpc ? aws_subnet.this[*].id : var.existing_vpc.subnet_ids
  zones           = local.is_new_vpc ? aws_subnet.this[*].availability_zone : data.aws_subnet.existing[*].availability_zone
  route_table_ids = local.is_new_vpc ? [aws_route_table.this[0].id] : var.existing_vpc.route_table_ids
}

data "aws_vpc" "existing" {
  count = local.is_new_vpc ? 0 : 1
  id    = var.existing_vpc.id
}

data "aws_subnet" "existing" {
  count  = local.is_new_vpc ? 0 : 3
  id     = var.existing_vpc.subnet_ids[count.index]
  vpc_id = var.existing_vpc.id
}

data "aws_availability_zones" "region" {
  # This zone of us-east-1 has no Nitro instances.
  exclude_zone_ids = ["use1-az3"]

  filter {
    name   = "zone-type"
    values = ["availability-zone"]
  }
}

resource "aws_vpc" "this" {
  count                = local.is_new_vpc ? 1 : 0
  cidr_block           = var.vpc_cidr
  enable_dns_hostnames = true
  tags                 = local.tags
}

# Removes the rules of the VPC's default security group.
resource "aws_default_security_group" "this" {
  count  = local.is_new_vpc ? 1 : 0
  vpc_id = local.vpc_id
  tags   = var.tags
}

resource "aws_subnet" "this" {
  count             = local.is_new_vpc ? 3 : 0
  vpc_id            = local.vpc_id
  cidr_block        = cidrsubnet(var.vpc_cidr, 2, count.index)
  availability_zone = coalesce(var.zones, data.aws_availability_zones.region.names)[count.index]
  tags              = local.tags

  lifecycle {
    # The region's list of zones can grow, and volumes cannot change zones.
    ignore_changes = [availability_zone]
  }
}

resource "aws_internet_gateway" "this" {
  count  = local.is_new_vpc ? 1 : 0
  vpc_id = local.vpc_id
  tags   = local.tags
}

resource "aws_route_table" "this" {
  count  = local.is_new_vpc ? 1 : 0
  vpc_id = local.vpc_id
  tags   = local.tags
}

resource "aws_route" "internet" {
  count                  = local.is_new_vpc ? 1 : 0
  route_table_id         = aws_route_table.this[0].id
  destination_cidr_block = "0.0.0.0/0"
  gateway_id             = aws_internet_gateway.this[0].id
}

resource "aws_route_table_association" "this" {
  count          = local.is_new_vpc ? 3 : 0
  subnet_id      = aws_subnet.this[count.index].id
  route_table_id = aws_route_table.this[0].id
}

resource "aws_vpc_peering_connection" "peer" {
  for_each    = var.peers
  vpc_id      = local.vpc_id
  peer_vpc_id = each.value.vpc_id
  auto_accept = true
  tags        = merge(var.tags, { Name = "${var.name}-${each.key}" })
}

# Keyed by position, because ids may be unknown until apply.
resource "aws_route" "to_peer" {
  for_each = merge([
    for name, peer in var.peers : {
      for index, id in local.route_table_ids : "${name}/${index}" => { peer = name, table = id }
    }
  ]...)
  route_table_id            = each.value.table
  destination_cidr_block    = var.peers[each.value.peer].cidr
  vpc_peering_connection_id = aws_vpc_peering_connection.peer[each.value.peer].id
}

resource "aws_route" "from_peer" {
  for_each = merge([
    for name, peer in var.peers : {
      for index, id in peer.route_table_ids : "${name}/${index}" => { peer = name, table = id }
    }
  ]...)
  route_table_id            = each.value.table
  destination_cidr_block    = local.vpc_cidr
  vpc_peering_connection_id = aws_vpc_peering_connection.peer[each.value.peer].id
}
