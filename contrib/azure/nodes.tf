resource "azurerm_network_interface" "node" {
  for_each            = local.nodes
  name                = "${var.name}-${each.key}"
  location            = var.location
  resource_group_name = local.rg
  ip_configuration {
    name                          = "node"
    subnet_id                     = local.subnet_id
    private_ip_address_allocation = "Static"
    private_ip_address            = each.value.address
  }
  lifecycle { ignore_changes = [ip_configuration] } # the members' addresses are stored in etcd and in certificates
}

resource "azurerm_network_interface_backend_address_pool_association" "node" {
  for_each                = local.data
  network_interface_id    = azurerm_network_interface.node[each.key].id
  ip_configuration_name   = "node"
  backend_address_pool_id = azurerm_lb_backend_address_pool.this.id
}

resource "azurerm_linux_virtual_machine" "node" {
  for_each              = local.nodes
  name                  = "${var.name}-${each.key}"
  computer_name         = each.key
  location              = var.location
  resource_group_name   = local.rg
  zone                  = each.value.zone
  size                  = var.sizes[each.key]
  network_interface_ids = [azurerm_network_interface.node[each.key].id]
  admin_username        = "azureuser"
  custom_data           = base64encode(local.custom_data[each.value.role]) # not user_data, which every process can read
  admin_ssh_key {
    username   = "azureuser"
    public_key = var.ssh_key
  }
  os_disk { # holds etcd's log, so writes must not be cached
    caching              = "ReadOnly"
    storage_account_type = "Premium_LRS"
    disk_size_gb         = 64
  }
  source_image_reference {
    publisher = var.image.publisher
    offer     = var.image.offer
    sku       = var.image.sku
    version   = "latest"
  }
  dynamic "identity" {
    for_each = each.value.role == "data" ? [1] : []
    content {
      type         = "UserAssigned"
      identity_ids = [azurerm_user_assigned_identity.backups.id]
    }
  }
  boot_diagnostics {}
  lifecycle {
    ignore_changes  = [custom_data, source_image_reference, admin_ssh_key] # a change would replace all VMs at once
    prevent_destroy = true
  }
  depends_on = [
    azurerm_subnet_nat_gateway_association.out, azurerm_nat_gateway_public_ip_association.out,
    azurerm_network_interface_security_group_association.node, azurerm_role_assignment.backups,
  ]
}

resource "azurerm_managed_disk" "data" {
  for_each             = local.data
  name                 = "${var.name}-${each.key}-postgres"
  location             = var.location
  resource_group_name  = local.rg
  zone                 = each.value.zone
  storage_account_type = "Premium_LRS"
  create_option        = "Empty"
  disk_size_gb         = var.disk_gb
  lifecycle { prevent_destroy = true }
}

resource "azurerm_virtual_machine_data_disk_attachment" "data" { # attached after boot; pgha-mount-disk waits for it
  for_each           = local.data
  managed_disk_id    = azurerm_managed_disk.data[each.key].id
  virtual_machine_id = azurerm_linux_virtual_machine.node[each.key].id
  lun                = 0
  caching            = "None"
}
