resource "azurerm_lb" "this" {
  name                = var.name
  location            = var.location
  resource_group_name = local.rg
  sku                 = "Standard"
  frontend_ip_configuration {
    name                          = "db"
    subnet_id                     = local.subnet_id
    private_ip_address_allocation = "Static"
    private_ip_address            = local.front
    zones                         = ["1", "2", "3"]
  }
}

resource "azurerm_lb_backend_address_pool" "this" {
  name            = "data-nodes"
  loadbalancer_id = azurerm_lb.this.id
}

resource "azurerm_lb_probe" "this" {
  for_each            = local.ports
  name                = each.key
  loadbalancer_id     = azurerm_lb.this.id
  protocol            = "Http"
  port                = 8405
  request_path        = each.value.path
  interval_in_seconds = 5
  probe_threshold     = 1
}

resource "azurerm_lb_rule" "this" {
  for_each                       = local.ports
  name                           = each.key
  loadbalancer_id                = azurerm_lb.this.id
  frontend_ip_configuration_name = "db"
  backend_address_pool_ids       = [azurerm_lb_backend_address_pool.this.id]
  probe_id                       = azurerm_lb_probe.this[each.key].id
  protocol                       = "Tcp"
  frontend_port                  = each.value.port
  backend_port                   = each.value.port
  idle_timeout_in_minutes        = 30
  tcp_reset_enabled              = true
}
