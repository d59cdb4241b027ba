# The bus with Terraform or OpenTofu. Upload the bundle first, as docs/releases.md says.
variable "bucket" {
  type = string
}

variable "release" {
  type        = string
  description = "The version in the name of the uploaded template, such as 1.2.0"
}

variable "alarm_email" {
  type        = string
  description = "Who gets the alarms. With the word none, they notify no one"
}

variable "stages" {
  type        = map(object({ rate = number, burst = number, closed = optional(bool, false) }))
  default     = {}
  description = "Vendors with their own address and limits, by the name of their stage"
}

data "aws_s3_bucket" "code" {
  bucket = var.bucket
}

resource "aws_cloudformation_stack" "bus" {
  name         = "storybus"
  template_url = "https://${data.aws_s3_bucket.code.bucket_regional_domain_name}/module-${var.release}.yaml"
  capabilities = ["CAPABILITY_IAM", "CAPABILITY_AUTO_EXPAND"]

  # Name every parameter that you change here: Terraform does not keep those set elsewhere.
  parameters = {
    Prefix     = "storybus"
    CodeBucket = var.bucket
    AlarmEmail = var.alarm_email
  }

  # Terraform gives up after 30 minutes, and a gradual Release alone can take that long.
  timeouts {
    update = "2h"
  }
}

resource "aws_cloudformation_stack" "stage" {
  for_each      = var.stages
  name          = "${aws_cloudformation_stack.bus.name}-vendor-${each.key}"
  template_body = file("${path.module}/../deploy/stage.yaml")

  parameters = {
    Bus           = aws_cloudformation_stack.bus.parameters["Prefix"]
    Name          = each.key
    Rate          = each.value.rate
    Burst         = each.value.burst
    Closed        = each.value.closed
    MapDomain     = contains(keys(aws_cloudformation_stack.bus.outputs), "Domain")
    AlarmTopicArn = lookup(aws_cloudformation_stack.bus.outputs, "AlarmTopic", "")
  }
}

output "stage_urls" {
  value = { for name, stage in aws_cloudformation_stack.stage : name => stage.outputs["BaseUrl"] }
}

output "base_url" {
  value = aws_cloudformation_stack.bus.outputs["BaseUrl"]
}
