package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
	"pgha/internal/ui/bundle"
	"pgha/internal/ui/doctor"
)

func reportCommand() *cli.Command {
	return &cli.Command{
		Name:  "report",
		Usage: "write a support bundle with the status, events, logs and settings of all nodes",
		Description: "Passwords, keys, tokens and data in SQL statements are redacted; names and addresses are not.\n" +
			"Changes nothing, and works while the daemon or other nodes are down: INDEX.txt lists the missing files.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "output", Aliases: []string{"o"},
				Usage: "write to `FILE`, which must not exist, instead of pgha-report-CLUSTER-TIME.tar.gz here"},
			&cli.StringFlag{Name: "since", Usage: "include logs since `TIME`, such as 2h, 15:04 or 2026-01-31", Value: "24h"},
			&cli.BoolFlag{Name: "this-node", Usage: "include only this node"},
		},
		Action: asRoot(writeReport),
	}
}

func writeReport(c *cli.Context) (err error) {
	now, paths := time.Now(), config.DefaultPaths()
	since, err := parseTime("since", c.String("since"), now)
	if err != nil {
		return err
	}
	state, err := config.LoadState(paths)
	if err != nil {
		return err
	}
	name := fmt.Sprintf("pgha-report-%s-%s", state.ClusterName, now.UTC().Format("20060102T150405Z"))
	path := cmp.Or(c.String("output"), name+".tar.gz")
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("create the report's file: %w", err)
	}
	p := newProgress()
	index, err := bundle.Write(c.Context, bundle.Request{
		Paths: paths, Dir: name, Since: since, LocalOnly: c.Bool("this-node"),
		Files: reportFiles(paths), Progress: func(s string) { p.printf("%s", s) },
	}, f)
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(fmt.Errorf("write the report: %w", err), os.Remove(path))
	}
	if full, err := filepath.Abs(path); err == nil {
		path = full
	}
	st, err := os.Stat(path)
	if err != nil {
		return fmt.Errorf("check the report: %w", err)
	}
	missing := 0
	for _, e := range index {
		if e.Missing != "" {
			missing++
			fmt.Fprintf(os.Stderr, "pgha: missing: %s (%s): %s\n", e.Name, e.What, e.Missing)
		}
	}
	fmt.Fprintf(c.App.Writer, "%s (%s, %d files, %d missing)\n", path, config.FormatBytes(uint64(st.Size())), len(index)-missing, missing)
	fmt.Fprintln(os.Stderr, "The report has no passwords, but has addresses and names of hosts, databases and users: "+
		"review it before sharing.")
	return nil
}

// reportFiles returns the report entries that hold the output of pgha commands.
func reportFiles(paths config.Paths) []bundle.File {
	local := api.NewLocal(paths)
	return []bundle.File{
		{Name: "status.txt", Description: "pgha status", Get: func(ctx context.Context) ([]byte, error) {
			s, err := local.Status(ctx)
			if err != nil {
				return nil, err
			}
			var b bytes.Buffer
			printStatus(&b, s, true)
			return b.Bytes(), nil
		}},
		{Name: "status.json", Description: "the detailed status as JSON", Get: func(ctx context.Context) ([]byte, error) {
			s, err := local.Status(ctx)
			if err != nil {
				return nil, err
			}
			var b bytes.Buffer
			err = printJSON(&b, s)
			return b.Bytes(), err
		}},
		{Name: "doctor.txt", Description: "pgha doctor: what is wrong with the nodes, and what fixes it",
			Get: func(ctx context.Context) ([]byte, error) {
				r, err := doctor.RunLocal(ctx, paths, install.CheckStart)
				if err != nil {
					return nil, err
				}
				var b bytes.Buffer
				doctor.Print(&b, r, true)
				return b.Bytes(), nil
			}},
		{Name: "events.txt", Description: "the cluster's event log",
			Get: func(ctx context.Context) ([]byte, error) {
				var b bytes.Buffer
				err := local.Events(ctx, time.Time{}, 0, false, func(e api.Event) { fmt.Fprintln(&b, e.Line()) })
				return b.Bytes(), err
			}},
	}
}
