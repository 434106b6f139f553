resource "azurerm_user_assigned_identity" "backups" { # a replacement VM gets the same identity
  name                = "${var.name}-backups"
  location            = var.location
  resource_group_name = local.rg
}

resource "azurerm_storage_account" "backups" {
  name                            = "pgha${substr(sha256(azurerm_resource_group.this.id), 0, 16)}"
  location                        = var.location
  resource_group_name             = local.rg
  account_tier                    = "Standard"
  account_replication_type        = "ZRS"
  shared_access_key_enabled       = false
  allow_nested_items_to_be_public = false
  network_rules {
    default_action             = "Deny"
    virtual_network_subnet_ids = [local.subnet_id]
  }
  blob_properties {
    delete_retention_policy { days = 14 }
    container_delete_retention_policy { days = 14 }
  }
  lifecycle { prevent_destroy = true }
}

resource "azurerm_storage_container" "backups" {
  name               = "backups"
  storage_account_id = azurerm_storage_account.backups.id
  lifecycle { prevent_destroy = true }
}

resource "azurerm_role_assignment" "backups" { # a user delegation key needs the role on the account
  scope                = azurerm_storage_account.backups.id
  role_definition_name = "Storage Blob Data Contributor"
  principal_id         = azurerm_user_assigned_identity.backups.principal_id
  principal_type       = "ServicePrincipal"
}
