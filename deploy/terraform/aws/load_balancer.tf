# An internal layer 4 load balancer. TLS passes through to the nodes.

locals {
  api_url = "https://${aws_lb.api.dns_name}:${local.api_port}"
}

resource "aws_lb" "api" {
  name                             = var.name
  internal                         = true
  load_balancer_type               = "network"
  subnets                          = local.subnet_ids
  security_groups                  = [aws_security_group.lb.id]
  enable_cross_zone_load_balancing = true
  tags                             = local.tags
}

resource "aws_lb_target_group" "api" {
  name        = var.name
  vpc_id      = local.vpc_id
  target_type = "ip"
  protocol    = "TCP"
  port        = local.api_port
  # With the client's address, a task could not reach its own node through the load balancer.
  preserve_client_ip = false
  tags               = local.tags

  # A draining node is not ready, and closes its connections itself.
  target_health_state {
    enable_unhealthy_connection_termination = false
  }

  # Notices a stopping node within 10 s, which drain_delay_ms exceeds.
  health_check {
    protocol            = "HTTP"
    port                = local.ops_port
    path                = "/readyz"
    matcher             = "200"
    interval            = 5
    timeout             = 3
    healthy_threshold   = 2
    unhealthy_threshold = 2
  }
}

resource "aws_lb_target_group_attachment" "node" {
  count            = var.node_count
  target_group_arn = aws_lb_target_group.api.arn
  target_id        = aws_network_interface.node[count.index].private_ip
  port             = local.api_port
}

resource "aws_lb_listener" "api" {
  load_balancer_arn = aws_lb.api.arn
  protocol          = "TCP"
  port              = local.api_port
  tags              = var.tags

  default_action {
    type             = "forward"
    target_group_arn = aws_lb_target_group.api.arn
  }
}
