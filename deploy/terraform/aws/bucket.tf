# The bucket for backups and the package.

locals {
  backup_prefix = "backups/"
  backup_target = "s3://${aws_s3_bucket.this.bucket}/${local.backup_prefix}"
}

resource "aws_s3_bucket" "this" {
  bucket_prefix = "${var.name}-"
  tags          = local.tags

  lifecycle {
    prevent_destroy = true
  }
}

resource "aws_s3_bucket_public_access_block" "this" {
  bucket                  = aws_s3_bucket.this.id
  block_public_acls       = true
  block_public_policy     = true
  ignore_public_acls      = true
  restrict_public_buckets = true
}

resource "aws_s3_bucket_server_side_encryption_configuration" "this" {
  bucket = aws_s3_bucket.this.id

  rule {
    apply_server_side_encryption_by_default {
      sse_algorithm = "AES256"
    }
  }
}

# Nodes delete old backups, but not versions, so what a compromised node deletes can be recovered.
resource "aws_s3_bucket_versioning" "this" {
  bucket = aws_s3_bucket.this.id

  versioning_configuration {
    status = "Enabled"
  }
}

resource "aws_s3_bucket_lifecycle_configuration" "this" {
  bucket = aws_s3_bucket_versioning.this.bucket

  rule {
    id     = "remove-deleted-and-incomplete"
    status = "Enabled"

    filter {
      prefix = ""
    }
    noncurrent_version_expiration {
      noncurrent_days = var.backup.deleted_days
    }
    expiration {
      expired_object_delete_marker = true
    }
    abort_incomplete_multipart_upload {
      days_after_initiation = 1
    }
  }
}

data "aws_iam_policy_document" "bucket" {
  statement {
    sid       = "RequireTls"
    effect    = "Deny"
    actions   = ["s3:*"]
    resources = [aws_s3_bucket.this.arn, "${aws_s3_bucket.this.arn}/*"]

    principals {
      type        = "*"
      identifiers = ["*"]
    }
    condition {
      test     = "Bool"
      variable = "aws:SecureTransport"
      values   = ["false"]
    }
  }
}

resource "aws_s3_bucket_policy" "this" {
  bucket = aws_s3_bucket_public_access_block.this.bucket
  policy = data.aws_iam_policy_document.bucket.json
}

resource "aws_s3_object" "package" {
  bucket = aws_s3_bucket_versioning.this.bucket
  key    = "packages/${local.package_sha256}.deb"
  source = var.package_file

  lifecycle {
    create_before_destroy = true
  }
}

# User data is limited to 16 KiB.
resource "aws_s3_object" "fleet" {
  bucket  = aws_s3_bucket_versioning.this.bucket
  key     = "packages/${sha256(local.boot["fleet.py"])}.py"
  content = local.boot["fleet.py"]

  lifecycle {
    create_before_destroy = true
  }
}
