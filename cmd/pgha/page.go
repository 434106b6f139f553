package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/daemon"
	"pgha/internal/ui/doctor"
	"pgha/internal/ui/web"
)

// pageLinkNotes fits 80 columns. It goes to stderr, because scripts read the link from stdout.
const pageLinkNotes = `
The link works once, until %s, and logs you in for 12 hours.
The page stays at %s/
The browser warns about the certificate. Accept that, or import the output of:
  pgha cert ca
`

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
			fmt.Fprintln(os.Stderr, "To log in to the web page, open this link in a browser:")
			fmt.Fprintln(c.App.Writer, l.URL)
			home, _, _ := strings.Cut(l.URL, api.PagePath)
			fmt.Fprintf(os.Stderr, pageLinkNotes, l.Ends.Local().Format(time.TimeOnly), home)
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
