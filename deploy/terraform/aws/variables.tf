variable "name" {
  description = "Prefix of the resources' names."
  type        = string
  default     = "bessemer"

  validation {
    condition     = can(regex("^[a-z]([a-z0-9-]{0,26}[a-z0-9])?$", var.name))
    error_message = "name must have 1 to 28 lowercase letters, digits and inner hyphens, and start with a letter."
  }
}

variable "package_file" {
  description = "Path of the Debian package. The machines get it from the bucket, and verify its SHA-256."
  type        = string

  validation {
    condition     = endswith(var.package_file, ".deb") && fileexists(var.package_file)
    error_message = "package_file is not an existing .deb file. See docs/start/install.md for how to get one."
  }
}

variable "tags" {
  description = "Tags for all resources."
  type        = map(string)
  default     = {}
}

# Network

variable "vpc_cidr" {
  description = "Address range of a new VPC, /16 to /24. Its first three quarters become the subnets."
  type        = string
  default     = "10.42.0.0/16"

  validation {
    condition     = can(cidrnetmask(var.vpc_cidr)) && can(regex("/(1[6-9]|2[0-4])$", var.vpc_cidr))
    error_message = "vpc_cidr must be an IPv4 range from /16 to /24."
  }
}

variable "zones" {
  description = "Three availability zones for a new VPC. Default: the region's first three."
  type        = list(string)
  default     = null

  validation {
    condition     = var.zones == null || try(length(var.zones) == 3 && length(distinct(var.zones)) == 3, false)
    error_message = "zones must name three different availability zones."
  }
}

variable "existing_vpc" {
  description = <<-END
    Use this VPC instead of a new one, with one subnet in each of three zones. Set public if the
    subnets route to an internet gateway; otherwise they need a NAT gateway, and the machines get
    no public addresses. route_table_ids are the subnets' route tables, needed only for peers.
  END
  type = object({
    id              = string
    subnet_ids      = list(string)
    public          = optional(bool, false)
    route_table_ids = optional(list(string), [])
  })
  default = null

  validation {
    condition     = try(length(var.existing_vpc.subnet_ids), 3) == 3
    error_message = "existing_vpc.subnet_ids must list three subnets, one in each zone."
  }
}

variable "peers" {
  description = <<-END
    VPCs of this account and region to peer with, by a name of your choice. route_table_ids are the
    peer's route tables that get a route back. With api_access, the peer may also use the API.
  END
  type = map(object({
    vpc_id          = string
    cidr            = string
    route_table_ids = list(string)
    api_access      = optional(bool, false)
  }))
  default = {}

  validation {
    condition     = length(var.peers) == 0 || try(length(var.existing_vpc.route_table_ids), 1) > 0
    error_message = "Peering needs routes. Set existing_vpc.route_table_ids."
  }
}

variable "client_cidrs" {
  description = "Networks that may use the API. Default: the VPC."
  type        = list(string)
  default     = null

  validation {
    condition     = alltrue([for cidr in coalesce(var.client_cidrs, []) : can(cidrnetmask(cidr)) && !endswith(cidr, "/0")])
    error_message = "client_cidrs must be IPv4 ranges, and not the whole internet."
  }
}

variable "monitoring_cidrs" {
  description = "Networks that may read health and metrics on port 9080, which has no authentication."
  type        = list(string)
  default     = []

  validation {
    condition     = alltrue([for cidr in var.monitoring_cidrs : can(cidrnetmask(cidr)) && !endswith(cidr, "/0")])
    error_message = "monitoring_cidrs must be IPv4 ranges, and not the whole internet."
  }
}

variable "ssh" {
  description = "An EC2 key pair for the user admin, and the networks that may connect. Default: no SSH."
  type        = object({ key_name = string, cidrs = list(string) })
  default     = null

  validation {
    condition     = alltrue([for cidr in try(var.ssh.cidrs, []) : can(cidrnetmask(cidr)) && !endswith(cidr, "/0")])
    error_message = "ssh.cidrs must be IPv4 ranges, and not the whole internet."
  }
}

variable "outbound_cidrs" {
  description = "Networks that machines and their tasks may connect to. They must include S3, Secrets Manager, Debian's mirrors and your image registries."
  type        = list(string)
  default     = ["0.0.0.0/0"]
}

variable "api_names" {
  description = "More names for the nodes' certificates, such as your own DNS name for the load balancer."
  type        = list(string)
  default     = []

  validation {
    condition     = alltrue([for name in var.api_names : can(regex("^[A-Za-z0-9][A-Za-z0-9.-]*$", name))])
    error_message = "api_names must be host names or IPv4 addresses."
  }
}

# Nodes

variable "node_count" {
  description = "Number of nodes, 3 or 5."
  type        = number
  default     = 3

  validation {
    condition     = contains([3, 5], var.node_count)
    error_message = "node_count must be 3 or 5."
  }
}

variable "node_instance_type" {
  description = "Instance type of the nodes: x86-64, on the Nitro system."
  type        = string
  default     = "m7i.large"
}

variable "node_task_slots" {
  description = "Concurrent container tasks on each node. With 0, nodes have no container engine."
  type        = number
  default     = 4

  validation {
    condition     = contains(range(1001), var.node_task_slots)
    error_message = "node_task_slots must be a whole number from 0 to 1000."
  }
}

variable "node_settings" {
  description = "More node configuration keys, such as { log_format = \"json\" }. They are readable in user data."
  type        = map(string)
  default     = {}

  validation {
    condition     = alltrue([for key, value in var.node_settings : can(regex("^[a-z0-9_]+$", key)) && !can(regex("['\r\n]", value))])
    error_message = "node_settings needs configuration keys, and values without single quotes or line breaks."
  }
  validation {
    condition     = !contains(keys(var.node_settings), "admin_token")
    error_message = "User data is not secret. Put the admin token in the files that stack.py publishes."
  }
}

variable "ami_id" {
  description = "Image of all machines: Debian 12 or a derivative, with cloud-init. Default: Debian's newest 12."
  type        = string
  default     = null
}

variable "root_volume_gib" {
  description = "Size of each node's root volume, which holds container images."
  type        = number
  default     = 30
}

variable "data_volume" {
  description = "Size, IOPS and throughput in MiB/s of each node's gp3 data volume. It can grow in place."
  type = object({
    gib        = optional(number, 100)
    iops       = optional(number, 3000)
    throughput = optional(number, 125)
  })
  default = {}
}

variable "egress" {
  description = <<-END
    Elastic IPs for `bessemer egress assign`: the first `addresses` nodes hold one each. task_subnet
    is for their containers, and must be unused in your networks. echo_url verifies the addresses.
  END
  type = object({
    addresses   = optional(number, 0)
    task_subnet = optional(string, "10.210.0.0/16")
    echo_url    = optional(string, "https://checkip.amazonaws.com")
  })
  default = {}

  validation {
    condition     = contains(range(var.node_count + 1), var.egress.addresses)
    error_message = "egress.addresses must be from 0 to node_count."
  }
  validation {
    condition     = var.egress.addresses == 0 || try(var.existing_vpc.public, true)
    error_message = "Elastic IPs work only in public subnets. Behind a NAT gateway, set egress_provider to external in the settings."
  }
  validation {
    condition     = can(cidrnetmask(var.egress.task_subnet)) && can(regex("^https?://[^'\\s]+$", var.egress.echo_url))
    error_message = "egress.task_subnet must be an IPv4 range, and egress.echo_url an HTTP or HTTPS URL."
  }
}

# Backups

variable "backup" {
  description = "Seconds between backups, how many to keep, and the days for which a deleted one can be recovered. Backups are encrypted to the age public keys in recipients."
  type = object({
    interval_s   = optional(number, 3600)
    keep         = optional(number, 48)
    deleted_days = optional(number, 7)
    recipients   = optional(list(string), [])
  })
  default = {}

  validation {
    condition     = alltrue([for number in [var.backup.interval_s, var.backup.keep, var.backup.deleted_days] : number >= 1 && floor(number) == number]) && var.backup.interval_s >= 60
    error_message = "backup.interval_s must be at least 60, and keep and deleted_days at least 1, in whole numbers."
  }
  validation {
    condition     = alltrue([for key in var.backup.recipients : can(regex("^age1[a-z0-9]{58,}$", key))])
    error_message = "backup.recipients must be age public keys, as printed by age-keygen -y."
  }
}

variable "restore" {
  description = "Create the cluster from this backup, s3://BUCKET/KEY, instead of empty. With paused, tasks and pushes wait for `bessemer cluster resume`. With encrypted, the nodes wait for `stack.py publish --identity FILE`."
  type        = object({ source = string, paused = optional(bool, true), encrypted = optional(bool, false) })
  default     = null

  validation {
    condition     = var.restore == null || can(regex("^s3://[a-z0-9.-]+/[A-Za-z0-9/._:=+-]*[A-Za-z0-9]$", var.restore.source))
    error_message = "restore.source must name one backup, as s3://BUCKET/KEY. List them with bessemer backup list."
  }
}

# Runners

variable "ecr_repositories" {
  description = "ECR repositories that tasks may use, with those below them, as ACCOUNT.dkr.ecr.REGION.amazonaws.com/PATH. Every project can run their images."
  type        = list(string)
  default     = []

  validation {
    condition     = alltrue([for prefix in var.ecr_repositories : can(regex("^\\d{12}\\.dkr\\.ecr\\.[a-z0-9-]+\\.amazonaws\\.com(\\.cn)?(/[a-z0-9][a-z0-9._-]*)+$", prefix))])
    error_message = "ecr_repositories must have the form ACCOUNT.dkr.ecr.REGION.amazonaws.com/PATH, without a tag."
  }
}

variable "runners" {
  description = <<-END
    Dedicated runners by the name of their pool: a fixed count, or from min (default 0) to max, by
    demand. A pool shrinks after scale_in_after_s seconds of lower demand, and a leaving runner has
    drain_s seconds to finish its tasks. settings are more runner configuration keys.
  END
  type = map(object({
    count            = optional(number)
    min              = optional(number)
    max              = optional(number)
    scale_in_after_s = optional(number, 300)
    drain_s          = optional(number, 3600)
    spot             = optional(bool, false)
    instance_type    = optional(string, "m7i.xlarge")
    slots            = optional(number, 8)
    volume_gib       = optional(number, 100)
    settings         = optional(map(string), {})
  }))
  default = {}

  validation {
    condition     = alltrue([for pool, runner in var.runners : can(regex("^[a-z0-9][a-z0-9-]{0,19}$", pool)) && contains(range(1, 1001), runner.slots)])
    error_message = "A pool's name must have 1 to 20 lowercase letters, digits and hyphens, and its runners 1 to 1000 slots."
  }
  validation {
    condition = alltrue([
      for runner in var.runners : runner.count == null ? try(coalesce(runner.min, 0) <= runner.max, false) : runner.min == null && runner.max == null
    ])
    error_message = "A pool needs either count, or max and optionally a min that is not above it."
  }
  validation {
    condition = alltrue([
      for runner in var.runners : runner.drain_s <= 86400 && alltrue([
        for number in compact([runner.count, runner.min, runner.max, runner.scale_in_after_s, runner.drain_s]) : can(regex("^\\d+$", number))
      ])
    ])
    error_message = "A pool's count, min, max, scale_in_after_s and drain_s must be whole numbers from 0, and drain_s at most 86400."
  }
  validation {
    condition     = alltrue([for runner in var.runners : !contains(keys(runner.settings), "drain_on_stop_ms") && !contains(keys(runner.settings), "idle_exit_ms")])
    error_message = "Set a pool's drain_s and scale_in_after_s instead of drain_on_stop_ms and idle_exit_ms, so that its Auto Scaling group follows."
  }
  validation {
    condition = alltrue(flatten([
      for runner in var.runners : [for key, value in runner.settings : can(regex("^[a-z0-9_]+$", key)) && !can(regex("['\r\n]", value))]
    ]))
    error_message = "A runner's settings need configuration keys, and values without single quotes or line breaks."
  }
}
