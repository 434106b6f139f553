package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/internal/daemon"
	"pgha/internal/ui/doctor"
	"pgha/internal/ui/web"
)

func pageCommand() *cli.Command {
	return &cli.Command{
		Name:  "page",
		Usage: "print a link that opens this node's web page as you, without a password",
		Description: "The link also allows switchover, maintenance and reload; a password login is read-only.\n" +
			"The link works once, within two minutes. Requires root on a data node.",
		Flags: []cli.Flag{jsonFlag},
		Action: func(c *cli.Context) error {
			l, err := localClient().PageLink(c.Context, operatorName())
			if err != nil {
				return err
			}
			if c.Bool("json") {
				return outputJSON(c, l)
			}
			fmt.Fprintln(c.App.Writer, l.URL)
			fmt.Fprintf(os.Stderr, "(opens once, until %s; the browser has to trust the cluster's CA, pgha cert ca, or you accept its warning)\n",
				l.Ends.Local().Format(time.TimeOnly))
			return nil
		},
	}
}

// collectWebFindings runs doctor on all nodes for the web page, omitting findings caused by other findings.
func collectWebFindings(ctx context.Context, n *daemon.Daemon) ([]web.Finding, error) {
	r, err := doctor.Run(ctx, n)
	if err != nil {
		return nil, err
	}
	var out []web.Finding
	for _, f := range r.Findings {
		if f.Follows != "" {
			continue
		}
		tone := "warn"
		switch f.Severity {
		case doctor.Critical:
			tone = "bad"
		case doctor.Note, doctor.OK:
			tone = "idle"
		}
		out = append(out, web.Finding{Tone: tone, Nodes: f.Nodes, Found: f.Found, Why: f.Why, Command: f.Command, On: f.On})
	}
	return out, nil
}
