// Package grafana generates dashboard.json, pgha's Grafana dashboard. Edit it here and run go generate. The binary embeds the
// file and does not link this package.
//
// Every query returns data in a healthy cluster: a query that would be empty there returns 0 instead.
package grafana

//go:generate go test -run TestDashboardIsCurrent -update
