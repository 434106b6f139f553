resource "azurerm_virtual_network" "this" {
  count               = local.new_networks
  name                = var.name
  location            = var.location
  resource_group_name = local.rg
  address_space       = [var.network]
}

resource "azurerm_subnet" "this" {
  count                           = local.new_networks
  name                            = "nodes"
  resource_group_name             = local.rg
  virtual_network_name            = azurerm_virtual_network.this[0].name
  address_prefixes                = [var.network]
  default_outbound_access_enabled = false
  service_endpoints               = ["Microsoft.Storage"] # backups do not depend on the NAT gateway's zone
}

resource "azurerm_public_ip" "out" {
  count               = local.new_networks
  name                = "${var.name}-out"
  location            = var.location
  resource_group_name = local.rg
  allocation_method   = "Static"
  sku                 = "Standard"
}

resource "azurerm_nat_gateway" "out" { # for package downloads
  count               = local.new_networks
  name                = "${var.name}-out"
  location            = var.location
  resource_group_name = local.rg
}

resource "azurerm_nat_gateway_public_ip_association" "out" {
  count                = local.new_networks
  nat_gateway_id       = azurerm_nat_gateway.out[0].id
  public_ip_address_id = azurerm_public_ip.out[0].id
}

resource "azurerm_subnet_nat_gateway_association" "out" {
  count          = local.new_networks
  subnet_id      = local.subnet_id
  nat_gateway_id = azurerm_nat_gateway.out[0].id
}

resource "azurerm_network_security_group" "this" {
  name                = var.name
  location            = var.location
  resource_group_name = local.rg
  dynamic "security_rule" {
    for_each = local.rules
    content {
      name                       = security_rule.key
      priority                   = security_rule.value.priority
      direction                  = "Inbound"
      access                     = "Allow"
      protocol                   = security_rule.value.protocol
      source_address_prefixes    = security_rule.value.from
      source_port_range          = "*"
      destination_address_prefix = "*"
      destination_port_ranges    = security_rule.value.ports
    }
  }
  dynamic "security_rule" { # Azure's default rules admit the whole virtual network
    for_each = { probes = [130, "Allow", "AzureLoadBalancer", "8405"], rest = [4000, "Deny", "*", "*"] }
    content {
      name                       = security_rule.key
      priority                   = security_rule.value[0]
      direction                  = "Inbound"
      access                     = security_rule.value[1]
      protocol                   = "*"
      source_address_prefix      = security_rule.value[2]
      source_port_range          = "*"
      destination_address_prefix = "*"
      destination_port_range     = security_rule.value[3]
    }
  }
}

# The rules apply to the interfaces, so an existing subnet keeps its own rules.
resource "azurerm_network_interface_security_group_association" "node" {
  for_each                  = local.nodes
  network_interface_id      = azurerm_network_interface.node[each.key].id
  network_security_group_id = azurerm_network_security_group.this.id
}
