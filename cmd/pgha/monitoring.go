package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/assets"
	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/host/metrics"
	"pgha/internal/model/config"
)

func monitoringCommand() *cli.Command {
	printAction := func(data []byte) cli.ActionFunc {
		return func(c *cli.Context) error {
			_, err := c.App.Writer.Write(data)
			return err
		}
	}
	return &cli.Command{
		Name: "monitoring", Usage: "export the configuration for Prometheus, Grafana and Zabbix",
		Subcommands: []*cli.Command{
			{
				Name: "export", ArgsUsage: "DIR",
				Usage: "write the scrape targets, token, CA, alert rules and dashboard to DIR",
				Description: "Run this on a data node, and again after a node joins or leaves. Files with the same names\n" +
					"are overwritten. Several clusters can share one DIR.",
				Flags: []cli.Flag{
					&cli.StringFlag{Name: "at", Value: "/etc/prometheus/pgha",
						Usage: "the files' `DIR` on the Prometheus host"},
					jsonFlag,
				},
				Action: exportMonitoring,
			},
			{Name: "rules", Usage: "print the alert rules for Prometheus", Action: printAction(assets.PrometheusRules)},
			{Name: "dashboard", Usage: "print the dashboard for Grafana", Action: printAction(assets.GrafanaDashboard)},
			{Name: "zabbix", Usage: "print the template for Zabbix",
				Action: func(c *cli.Context) error { return writeZabbixTemplate(c.App.Writer) }},
		},
	}
}

func exportMonitoring(c *cli.Context) error {
	if c.NArg() != 1 {
		return errors.New("export needs one directory: pgha monitoring export DIR")
	}
	if err := host.CheckRoot(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(c.Context, 30*time.Second)
	defer cancel()
	s, err := fetchScrapeConfig(ctx)
	if err != nil {
		return err
	}
	files, err := s.Files(c.String("at"))
	if err != nil {
		return err
	}
	dir := c.Args().First()
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("create the directory: %w", err)
	}
	for _, f := range files {
		mode := os.FileMode(0o644)
		if f.Secret {
			mode = 0o600
		}
		if err := fsx.WriteFile(filepath.Join(dir, f.Name), f.Data, mode, fsx.KeepOwner, fsx.KeepOwner); err != nil {
			return err
		}
	}
	if c.Bool("json") {
		var paths []string
		for _, f := range files {
			paths = append(paths, filepath.Join(dir, f.Name))
		}
		return outputJSON(c, map[string]any{"cluster": s.Cluster, "files": paths})
	}
	return printMonitoringSetup(c.App.Writer, dir, c.String("at"), s, files)
}

// fetchScrapeConfig returns the targets, token and CA that Prometheus needs to scrape the cluster.
func fetchScrapeConfig(ctx context.Context) (metrics.ScrapeConfig, error) {
	local := localClient()
	status, err := local.Status(ctx)
	if err != nil {
		return metrics.ScrapeConfig{}, err
	}
	list, err := local.MemberList(ctx)
	if err != nil {
		return metrics.ScrapeConfig{}, err
	}
	s := metrics.ScrapeConfig{Cluster: status.Cluster}
	for _, m := range list.Members {
		s.Targets = append(s.Targets, metrics.Target{Node: m.Name, Address: m.API})
	}
	s.Token, err = local.ScrapeToken(ctx)
	if err != nil {
		return s, err
	}
	s.CA, _, err = api.AllCACerts(config.DefaultPaths())
	return s, err
}

// printMonitoringSetup lists the exported files and explains how to install them.
func printMonitoringSetup(w io.Writer, dir, installDir string, s metrics.ScrapeConfig, files []metrics.File) error {
	t := newTable(w)
	for _, f := range files {
		fmt.Fprintf(t, "%s\t%s\n", filepath.Join(dir, f.Name), f.Description)
	}
	if err := t.Flush(); err != nil {
		return fmt.Errorf("print: %w", err)
	}
	address := s.Targets[0].Address
	port := address[strings.LastIndexByte(address, ':')+1:]
	fmt.Fprintf(w, `
1. Copy them to %[1]s where Prometheus runs, and let its user read them:
     chown -R prometheus: %[1]s
2. In its prometheus.yml, replace the key rule_files by these lines, and keep any files that it lists:
     rule_files: [%[1]s/rules.yml]
     scrape_config_files: [%[1]s/scrape-*.yml]
   Prometheus before 2.43 (Debian 12) does not know the second line: append the entry
   of scrape-%[2]s.yml to scrape_configs instead.
3. systemctl reload prometheus
   The firewall allows the client networks (pgha config get clients). If Prometheus is in none:
     pgha firewall allow "tcp/%[3]s from ADDRESS # Prometheus"
4. In Grafana: Dashboards, New, Import, dashboard.json.
`, installDir, s.Cluster, port)
	return nil
}
