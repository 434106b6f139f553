variable "location" {
  description = "An Azure region with three availability zones."
  type        = string
}

variable "ssh_key" {
  description = "The public SSH key of the user azureuser."
  type        = string
}

variable "package" {
  description = "The HTTPS URL and SHA-256 checksum of the file that make package builds."
  type        = object({ url = string, sha256 = string })
  sensitive   = true
  validation {
    condition     = can(regex("^https://\\S+$", var.package.url)) && can(regex("^[0-9a-fA-F]{64}$", var.package.sha256))
    error_message = "Set package.url to an https:// URL, and package.sha256 to the 64 digits that sha256sum prints."
  }
}

variable "clients" {
  description = "The networks that may connect to PostgreSQL."
  type        = list(string)
  validation {
    condition     = length(var.clients) > 0 && can([for n in var.clients : cidrnetmask(n)])
    error_message = "List at least one IPv4 network in clients, such as 10.1.0.0/16."
  }
}

variable "managers" {
  description = "The networks that may reach SSH and pgha's management ports."
  type        = list(string)
  validation {
    condition     = length(var.managers) > 0 && can([for n in var.managers : cidrnetmask(n)])
    error_message = "List at least one IPv4 network in managers, such as 10.9.0.0/24."
  }
}

variable "name" {
  description = "The name of the new resource group, and the prefix of its resources."
  default     = "pgha"
}

variable "network" {
  description = "The subnet's address range. The load balancer and the nodes take its addresses 10 to 13."
  default     = "10.0.0.0/24"
  validation {
    condition     = can(cidrnetmask(var.network)) && can(cidrhost(var.network, 13))
    error_message = "Set network to an IPv4 range of size /28 or larger."
  }
}

variable "subnet" {
  description = "An existing subnet with outbound access and the service endpoint Microsoft.Storage. Default: a new network."
  type        = object({ id = string })
  default     = null
}

variable "sizes" {
  description = "The size of each VM. A change restarts that VM, so change one at a time."
  type = object({
    n1      = optional(string, "Standard_D2s_v5")
    n2      = optional(string, "Standard_D2s_v5")
    witness = optional(string, "Standard_D2ls_v5")
  })
  default = {}
}

variable "disk_gb" {
  description = "The size of each data disk in GiB."
  default     = 256
}

variable "postgres" {
  description = "PostgreSQL's major version. Default: the version in the image's distribution."
  type        = number
  default     = null
}

variable "image" {
  description = "The image of new VMs."
  default     = { publisher = "Canonical", offer = "ubuntu-24_04-lts", sku = "server" }
}

variable "version_days" {
  description = "Days for which a deleted or overwritten backup file stays readable, counted from when it was written."
  type        = number
  default     = 35
  validation {
    condition     = var.version_days >= 14
    error_message = "Use at least 14 days: the newest full backup may already be a week old when it is deleted."
  }
}
