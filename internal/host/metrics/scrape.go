package metrics

import (
	"bytes"
	"errors"
	"fmt"
	"path"
	"strconv"
	"text/template"

	"pgha/assets"
)

// Target is a node that Prometheus scrapes.
type Target struct {
	Node    string
	Address string // host:port of its API
}

// ScrapeConfig describes how Prometheus scrapes a cluster.
type ScrapeConfig struct {
	Cluster string
	Targets []Target
	Token   string // authenticates Prometheus
	CA      []byte // PEM; may hold two certificates during a CA rotation
}

// File is a configuration file for the monitoring system.
type File struct {
	Name        string
	Description string
	Data        []byte
	Secret      bool
}

// Files returns the Prometheus and Grafana files for a cluster. dir is their absolute directory on the Prometheus host.
// Cluster-specific file names include the cluster name, so clusters can share a directory.
func (s ScrapeConfig) Files(dir string) ([]File, error) {
	if !path.IsAbs(dir) {
		return nil, fmt.Errorf("%q is not an absolute path: Prometheus needs one to find its files", dir)
	}
	if s.Cluster == "" || len(s.Targets) == 0 {
		return nil, errors.New("there is no node to scrape")
	}
	token := File{Name: "token-" + s.Cluster, Description: "grants Prometheus access to the metrics only; keep it secret",
		Data: []byte(s.Token + "\n"), Secret: true}
	ca := File{Name: "ca-" + s.Cluster + ".crt", Description: "CA certificate with which Prometheus verifies the nodes", Data: s.CA}
	t, err := template.New("").Funcs(template.FuncMap{"quote": strconv.Quote}).ParseFS(assets.Templates, "scrape.yml.tmpl")
	if err != nil {
		return nil, fmt.Errorf("read the template of the scrape configuration: %w", err)
	}
	var config bytes.Buffer
	err = t.ExecuteTemplate(&config, "scrape.yml.tmpl", struct {
		Cluster, Token, CA string
		Targets            []Target
	}{s.Cluster, path.Join(dir, token.Name), path.Join(dir, ca.Name), s.Targets})
	if err != nil {
		return nil, fmt.Errorf("write the scrape configuration: %w", err)
	}
	return []File{
		{Name: "scrape-" + s.Cluster + ".yml", Description: fmt.Sprintf("%d nodes to scrape", len(s.Targets)), Data: config.Bytes()},
		token, ca,
		{Name: "rules.yml", Description: "alert rules, the same for all clusters", Data: assets.PrometheusRules},
		{Name: "dashboard.json", Description: "for Grafana, the same for all clusters", Data: assets.GrafanaDashboard},
	}, nil
}
