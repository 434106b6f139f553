// Package assets holds the files embedded in the binary. It imports no other pgha package.
package assets

import "embed"

// Templates holds the configuration templates of the programs that pgha runs.
//
//go:embed *.tmpl
var Templates embed.FS

// PatroniLauncher is the script that starts Patroni versions before 3.1.2.
//
//go:embed patroni_launcher.py
var PatroniLauncher []byte

// PatroniModules holds the Python modules that PatroniLauncher imports.
//
//go:embed launcher/*.py
var PatroniModules embed.FS

// PatroniHook is the program that Patroni runs before each promotion and each stop.
//
//go:embed patroni_hook.py
var PatroniHook []byte

// PrometheusRules are the alert rules, in Prometheus's format.
//
//go:embed prometheus/rules.yml
var PrometheusRules []byte

// GrafanaDashboard is the dashboard in Grafana's import format.
//
//go:embed grafana/dashboard.json
var GrafanaDashboard []byte

// Web holds the templates and static files of the web UI.
//
//go:embed web
var Web embed.FS
