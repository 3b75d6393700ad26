# The built-in resource type needs no provider, so OpenTofu downloads nothing.
terraform {
  backend "s3" {
    bucket                      = "state"
    key                         = "main.tfstate"
    use_lockfile                = true
    use_path_style              = true
    max_retries                 = 1
    skip_credentials_validation = true
    skip_metadata_api_check     = true
    skip_region_validation      = true
    skip_requesting_account_id  = true
  }
}

variable "name" { type = string }
variable "marker" { type = string }

resource "terraform_data" "item" {
  for_each = toset([var.name])

  # `mkdir` fails if another run is inside this section, which only a holder of the lock enters.
  provisioner "local-exec" {
    command = "mkdir '${var.marker}' && sleep 0.5 && rmdir '${var.marker}'"
  }
}
