mock_provider "azurerm" {
  mock_resource "azurerm_resource_group" {
    defaults = { id = "/subscriptions/0/resourceGroups/g" }
  }
  mock_resource "azurerm_subnet" {
    defaults = { id = "/subscriptions/0/resourceGroups/g/providers/Microsoft.Network/virtualNetworks/v/subnets/s" }
  }
  mock_resource "azurerm_public_ip" {
    defaults = { id = "/subscriptions/0/resourceGroups/g/providers/Microsoft.Network/publicIPAddresses/p" }
  }
  mock_resource "azurerm_nat_gateway" {
    defaults = { id = "/subscriptions/0/resourceGroups/g/providers/Microsoft.Network/natGateways/n" }
  }
  mock_resource "azurerm_network_security_group" {
    defaults = { id = "/subscriptions/0/resourceGroups/g/providers/Microsoft.Network/networkSecurityGroups/n" }
  }
  mock_resource "azurerm_lb" {
    defaults = { id = "/subscriptions/0/resourceGroups/g/providers/Microsoft.Network/loadBalancers/l" }
  }
  mock_resource "azurerm_lb_backend_address_pool" {
    defaults = { id = "/subscriptions/0/resourceGroups/g/providers/Microsoft.Network/loadBalancers/l/backendAddressPools/b" }
  }
  mock_resource "azurerm_network_interface" {
    defaults = { id = "/subscriptions/0/resourceGroups/g/providers/Microsoft.Network/networkInterfaces/n" }
  }
  mock_resource "azurerm_user_assigned_identity" {
    defaults = {
      id           = "/subscriptions/0/resourceGroups/g/providers/Microsoft.ManagedIdentity/userAssignedIdentities/u"
      client_id    = "22222222-2222-2222-2222-222222222222"
      principal_id = "11111111-1111-1111-1111-111111111111"
    }
  }
  mock_resource "azurerm_storage_account" {
    defaults = { id = "/subscriptions/0/resourceGroups/g/providers/Microsoft.Storage/storageAccounts/a" }
  }
  mock_resource "azurerm_role_definition" {
    defaults = { role_definition_resource_id = "/subscriptions/0/providers/Microsoft.Authorization/roleDefinitions/r" }
  }
  mock_resource "azurerm_linux_virtual_machine" {
    defaults = { id = "/subscriptions/0/resourceGroups/g/providers/Microsoft.Compute/virtualMachines/v" }
  }
  mock_resource "azurerm_managed_disk" {
    defaults = { id = "/subscriptions/0/resourceGroups/g/providers/Microsoft.Compute/disks/d" }
  }
}

mock_provider "random" {}

override_resource {
  target = random_password.join
  values = { result = "JoinSecretJoinSecretJoinSecretJoinSecret123" }
}

variables {
  location = "swedencentral"
  ssh_key  = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAILeMz/K8i6O3eYjBU2qYUZSnjHnYZ0DArw0wIHQlvrdn test"
  clients  = ["10.1.0.0/16"]
  managers = ["10.9.0.0/24"]
  package  = { url = "https://example.com/pgha.deb", sha256 = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef" }
}

run "new_network" {
  command = plan
  assert {
    condition     = length(distinct([for v in azurerm_linux_virtual_machine.node : v.zone])) == 3
    error_message = "Two VMs share a zone."
  }
  assert {
    condition     = alltrue([for name, d in azurerm_managed_disk.data : d.zone == azurerm_linux_virtual_machine.node[name].zone])
    error_message = "A data disk is not in its VM's zone."
  }
  assert {
    condition     = alltrue([for a in azurerm_virtual_machine_data_disk_attachment.data : a.lun == 0 && a.caching == "None"])
    error_message = "A data disk is cached, or is not at the LUN that cloud-init waits for."
  }
  assert {
    condition     = keys(azurerm_network_interface_backend_address_pool_association.node) == ["n1", "n2"]
    error_message = "The backend pool is not the two data nodes."
  }
  assert {
    condition     = [for p in azurerm_lb_probe.this : "${p.port}${p.request_path}"] == ["8405/lb/ro", "8405/lb"]
    error_message = "A probe has the wrong port or path."
  }
  assert {
    condition     = [for r in azurerm_network_security_group.this.security_rule : r.access if r.source_address_prefix == "*"] == ["Deny"]
    error_message = "Unlisted sources are not denied."
  }
  assert {
    condition     = alltrue([for v in azurerm_linux_virtual_machine.node : v.user_data == null])
    error_message = "A VM has user_data, which every process can read."
  }
  assert {
    condition     = [for v in azurerm_linux_virtual_machine.node : strcontains(base64decode(v.custom_data), "JoinSecret")] == [true, true, false]
    error_message = "Exactly the data nodes must get the join secret."
  }
  assert {
    condition     = [for v in azurerm_linux_virtual_machine.node : length(v.identity)] == [1, 1, 0]
    error_message = "Exactly the data nodes must have access to the backups."
  }
  assert {
    condition     = azurerm_role_assignment.backups.scope == azurerm_storage_account.backups.id
    error_message = "The role is not assigned on the storage account."
  }
  assert {
    condition     = azurerm_storage_account.backups.blob_properties[0].versioning_enabled
    error_message = "The storage account keeps no versions."
  }
  assert {
    condition     = azurerm_role_assignment.backups.role_definition_id == azurerm_role_definition.backups.role_definition_resource_id
    error_message = "The nodes have another role than the restricted one."
  }
  assert {
    condition = !can(regex("[*]|deleteBlobVersion|permanentDelete|containers/(write|delete)",
    jsonencode(azurerm_role_definition.backups.permissions)))
    error_message = "A node can destroy the versions of the backups."
  }
  assert {
    condition = alltrue([for text in local.custom_data : [
      for f in yamldecode(text).write_files : yamldecode(base64decode(f.content)).backups if f.path == "/etc/pgha/cluster.yml"
    ] == [{ repository = output.repository, identity = true, client_id = output.client_id }]])
    error_message = "The rendered cluster file lacks the backups."
  }
  assert {
    condition     = local.cluster.settings.host_events == "azure" && local.cluster.settings.san == [output.address]
    error_message = "The settings lack host events or the load balancer's address."
  }
}

run "existing_subnet" {
  command = plan
  variables {
    subnet   = { id = "/subscriptions/0/resourceGroups/g/providers/Microsoft.Network/virtualNetworks/mine/subnets/db" }
    network  = "10.5.0.16/28"
    postgres = 17
  }
  assert {
    condition     = length(azurerm_virtual_network.this) + length(azurerm_subnet_nat_gateway_association.out) == 0
    error_message = "The plan creates a network or changes the existing subnet."
  }
  assert {
    condition     = azurerm_storage_account.backups.network_rules[0].virtual_network_subnet_ids == toset([var.subnet.id])
    error_message = "The storage account does not admit the subnet."
  }
  assert {
    condition     = output.address == "10.5.0.26" && local.cluster.postgres == 17
    error_message = "The address range or the PostgreSQL version is ignored."
  }
}

run "bad_input" {
  command = plan
  variables {
    package  = { url = "https://example.com/pgha.deb", sha256 = "abc" }
    clients  = []
    managers = ["office"]
    network  = "10.0.0.0/29"
  }
  expect_failures = [var.package, var.clients, var.managers, var.network]
}
