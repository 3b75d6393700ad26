terraform {
  required_providers {
    aws = { source = "registry.terraform.io/hashicorp/aws", version = ">= 6.46" }
  }
}

variable "endpoint" { type = string }

# The key, the region and the CA certificate come from the environment.
provider "aws" {
  s3_use_path_style           = true
  skip_credentials_validation = true
  skip_metadata_api_check     = true
  skip_region_validation      = true
  skip_requesting_account_id  = true
  endpoints {
    s3        = var.endpoint
    s3control = var.endpoint
    iam       = var.endpoint
    sts       = var.endpoint
  }
}

resource "aws_s3_bucket" "thumbnails" {
  bucket = "thumbnails"
}

resource "aws_iam_user" "app" {
  name = "thumbnailer"
}

resource "aws_iam_user_policy" "app" {
  user = aws_iam_user.app.name
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect   = "Allow"
      Action   = ["s3:GetObject", "s3:PutObject"]
      Resource = "arn:aws:s3:::${aws_s3_bucket.thumbnails.bucket}/*"
    }]
  })
}

resource "aws_iam_access_key" "app" {
  user = aws_iam_user.app.name
}

output "key" {
  value     = { access_key_id = aws_iam_access_key.app.id, secret_access_key = aws_iam_access_key.app.secret }
  sensitive = true
}
