# A pgha cluster on Azure: three VMs in three zones, behind an internal load balancer.
# See docs/guides/azure.md. The template is tested with a mocked provider and has never been deployed on Azure.
terraform {
  required_version = ">= 1.7"
  required_providers {
    azurerm = { source = "hashicorp/azurerm", version = "~> 4.74" }
    random  = { source = "hashicorp/random", version = "~> 3.0" }
  }
}

provider "azurerm" {
  features {
    storage { data_plane_available = false } # the account admits only the nodes' subnet
  }
  storage_use_azuread = true # the account has no access keys
}

locals {
  nodes = {
    n1      = { zone = "1", role = "data", address = cidrhost(var.network, 11) }
    n2      = { zone = "2", role = "data", address = cidrhost(var.network, 12) }
    witness = { zone = "3", role = "witness", address = cidrhost(var.network, 13) }
  }
  data    = { for name, n in local.nodes : name => n if n.role == "data" }
  front   = cidrhost(var.network, 10)
  members = [for n in azurerm_network_interface.node : n.ip_configuration[0].private_ip_address]
  ports   = { rw = { port = 5432, path = "/lb" }, ro = { port = 5433, path = "/lb/ro" } }
  rules = {
    members  = { priority = 100, protocol = "*", from = local.members, ports = ["2380", "5432-5433", "5442", "8008", "8404-8405", "8432"] }
    clients  = { priority = 110, protocol = "Tcp", from = var.clients, ports = ["5432-5433"] }
    managers = { priority = 120, protocol = "Tcp", from = var.managers, ports = ["22", "8404-8405", "8432"] }
  }
  custom_data = { for role in ["data", "witness"] : role => templatefile("${path.module}/../cloud-init/first-boot.yml", {
    role           = role
    join_secret    = random_password.join.result
    witness_secret = random_password.witness.result
    package        = var.package
    disks          = ["/dev/disk/azure/data/by-lun/0", "/dev/disk/azure/scsi1/lun0"] # NVMe and SCSI
    cluster        = yamlencode(local.cluster)
  }) }
  cluster = merge({
    cluster  = "main"
    nodes    = [for name, n in local.nodes : { name = name, address = n.address, role = n.role }]
    settings = { clients = var.clients, san = [local.front], host_events = "azure" }
    backups  = { repository = local.repository, identity = true, client_id = azurerm_user_assigned_identity.backups.client_id }
  }, var.postgres == null ? {} : { postgres = var.postgres })
  repository   = "azure://${azurerm_storage_account.backups.name}/${azurerm_storage_container.backups.name}"
  new_networks = var.subnet == null ? 1 : 0
  subnet_id    = var.subnet == null ? azurerm_subnet.this[0].id : var.subnet.id
  rg           = azurerm_resource_group.this.name
}

resource "random_password" "join" {
  length  = 43
  special = false
}

resource "random_password" "witness" {
  length  = 43
  special = false
}

resource "azurerm_resource_group" "this" {
  name     = var.name
  location = var.location
}

output "address" { value = local.front }
output "repository" { value = local.repository }
output "client_id" { value = azurerm_user_assigned_identity.backups.client_id }
output "next_steps" {
  value = <<-TEXT
    The VMs are still installing. Log in with ssh azureuser@${local.nodes.n2.address} and run:
      cloud-init status --wait && sudo pgha status
      sudo pgha backup key
    Save the recovery key outside the cluster. Without it, the backups are lost with the VMs.
  TEXT
}
