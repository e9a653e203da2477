output "url" {
  description = "BESSEMER_URL, through the load balancer."
  value       = local.api_url
}

output "node_urls" {
  description = "BESSEMER_URL, directly to the nodes."
  value       = join(",", [for ip in local.node_ips : "https://${ip}:${local.api_port}"])
}

output "node_public_ips" {
  description = "Source addresses of the nodes' own traffic, and their addresses for SSH."
  value       = aws_eip.node[*].public_ip
}

output "egress_ips" {
  description = "Addresses for `bessemer egress assign`."
  value       = aws_eip.egress[*].public_ip
}

output "backup_target" {
  description = "Where the scheduled backups are."
  value       = local.backup_target
}

output "vpc_id" {
  description = "The VPC."
  value       = local.vpc_id
}

output "security_group_ids" {
  description = "Security groups of nodes, runners and the load balancer, to admit them elsewhere."
  value       = local.groups
}

output "role_names" {
  description = "IAM roles of nodes and runners, to attach more policies."
  value = {
    nodes   = aws_iam_role.node[*].name
    runners = { for pool, role in aws_iam_role.runner : pool => role.name }
  }
}

output "stack" {
  description = "What stack.py reads. A configuration that calls this module must output it under the same name."
  value = {
    region           = data.aws_region.current.region
    target_group_arn = aws_lb_target_group.api.arn
    nodes            = [for index, ip in local.node_ips : { ip = ip, secret = aws_secretsmanager_secret.node[index].arn }]
    pools            = { for pool, secret in aws_secretsmanager_secret.runner : pool => secret.arn }
    identity_secret  = one(aws_secretsmanager_secret.identity[*].arn)
    init_arguments = concat(
      local.node_ips,
      [for name in concat([aws_lb.api.dns_name], var.api_names) : "--name=${name}"],
      ["--data-dir=${local.data_dir}", var.node_task_slots > 0 ? "--containers" : "--no-tasks"],
    )
  }
}
