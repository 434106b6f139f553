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
    versioning_enabled = true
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

resource "azurerm_storage_management_policy" "backups" {
  storage_account_id = azurerm_storage_account.backups.id
  rule {
    name    = "versions"
    enabled = true
    filters {
      blob_types = ["blockBlob"]
    }
    actions {
      version { delete_after_days_since_creation = var.version_days }
    }
  }
}

resource "azurerm_role_definition" "backups" { # Storage Blob Data Contributor could delete the container with all its versions
  name  = "${azurerm_storage_account.backups.name}-backups"
  scope = azurerm_resource_group.this.id
  permissions {
    actions = [
      "Microsoft.Storage/storageAccounts/blobServices/containers/read",
      "Microsoft.Storage/storageAccounts/blobServices/generateUserDelegationKey/action",
    ]
    data_actions = [
      for action in ["read", "write", "add/action", "delete"] : "Microsoft.Storage/storageAccounts/blobServices/containers/blobs/${action}"
    ]
  }
}

resource "azurerm_role_assignment" "backups" { # a user delegation key needs the role on the account
  scope              = azurerm_storage_account.backups.id
  role_definition_id = azurerm_role_definition.backups.role_definition_resource_id
  principal_id       = azurerm_user_assigned_identity.backups.principal_id
  principal_type     = "ServicePrincipal"
  lifecycle { create_before_destroy = true }
}
