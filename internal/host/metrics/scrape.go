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

// Target is a node that Prometheus asks.
type Target struct {
	Node    string
	Address string // host:port of its API
}

// Scrape is what Prometheus needs to know of a cluster.
type Scrape struct {
	Cluster string
	Targets []Target
	Token   string // lets it in
	CA      []byte // PEM; may hold two while the CA is being replaced
}

// File is one that a monitoring system needs.
type File struct {
	Name   string
	What   string // in words
	Data   []byte
	Secret bool
}

// Files returns all that Prometheus and Grafana need for a cluster. at is the
// directory that they will be in where Prometheus runs, an absolute path. The names
// of what is the cluster's own hold its name, so that several fit into one directory.
func (s Scrape) Files(at string) ([]File, error) {
	if !path.IsAbs(at) {
		return nil, fmt.Errorf("%q is no absolute path: Prometheus has to find its files by it", at)
	}
	if s.Cluster == "" || len(s.Targets) == 0 {
		return nil, errors.New("there is no node to ask")
	}
	token := File{Name: "token-" + s.Cluster, What: "lets Prometheus read the numbers, and nothing else; keep it secret", Data: []byte(s.Token + "\n"), Secret: true}
	ca := File{Name: "ca-" + s.Cluster + ".crt", What: "proves the nodes to Prometheus", Data: s.CA}
	t, err := template.New("").Funcs(template.FuncMap{"quote": strconv.Quote}).ParseFS(assets.Templates, "scrape.yml.tmpl")
	if err != nil {
		return nil, fmt.Errorf("read the template of the scrape configuration: %w", err)
	}
	var config bytes.Buffer
	err = t.ExecuteTemplate(&config, "scrape.yml.tmpl", struct {
		Cluster, Token, CA string
		Targets            []Target
	}{s.Cluster, path.Join(at, token.Name), path.Join(at, ca.Name), s.Targets})
	if err != nil {
		return nil, fmt.Errorf("write the scrape configuration: %w", err)
	}
	return []File{
		{Name: "scrape-" + s.Cluster + ".yml", What: fmt.Sprintf("%d nodes to ask", len(s.Targets)), Data: config.Bytes()},
		token, ca,
		{Name: "rules.yml", What: "alert rules, the same for all clusters", Data: assets.PrometheusRules},
		{Name: "dashboard.json", What: "for Grafana, the same for all clusters", Data: assets.GrafanaDashboard},
	}, nil
}
