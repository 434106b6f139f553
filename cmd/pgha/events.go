package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/model/config"
)

func eventsCommand() *cli.Command {
	return &cli.Command{
		Name:        "events",
		Usage:       "show the cluster's event log: failovers, faults and operator actions",
		Description: "The cluster keeps the newest 2000 events. Every node shows the same log.",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "follow", Aliases: []string{"f"}, Usage: "show new events until Ctrl-C"},
			&cli.StringFlag{Name: "since", Usage: "start at `TIME`, such as 2h, 2026-01-31 or 2026-01-31T12:00:00Z"},
			&cli.IntFlag{Name: "lines", Aliases: []string{"n"}, Value: 50, Usage: "show at most the last `N` past events; 0 shows all"},
			jsonFlag,
		},
		Action: showEvents,
	}
}

func showEvents(c *cli.Context) error {
	since, err := parseTime("since", c.String("since"), time.Now())
	if err != nil {
		return err
	}
	lines := c.Int("lines")
	if lines < 0 {
		return fmt.Errorf("--lines %d must not be negative", lines)
	}
	if c.IsSet("since") && !c.IsSet("lines") {
		lines = 0
	}
	out, terminal := json.NewEncoder(c.App.Writer), screenOf(c.App.Writer)
	show := func(e api.Event) {
		if c.Bool("json") {
			_ = out.Encode(e) // a stdout write error cannot be reported
			return
		}
		at, rest, _ := strings.Cut(e.Line(), "  ")
		terminal.printLines(terminal.labeled(at+"  ", rest))
	}
	local := api.NewLocal(config.DefaultPaths())
	if c.Bool("follow") {
		return followEvents(c.Context, local, since, lines, show)
	}
	ctx, cancel := context.WithTimeoutCause(c.Context, statusTimeout,
		fmt.Errorf("pgha has not answered within %s: check its log: pgha logs", statusTimeout))
	defer cancel()
	return local.Events(ctx, since, lines, false, show)
}

// followEvents shows events until ctx is done, reconnecting after a daemon restart.
func followEvents(ctx context.Context, local *api.Local, since time.Time, lines int, show func(api.Event)) error {
	hasConnected := false
	return api.FollowEvents(ctx, local, since, lines, show, func(err error) error {
		if err == nil || errors.Is(err, io.ErrUnexpectedEOF) {
			fmt.Fprintln(os.Stderr, "pgha: the daemon disconnected; events resume when it is back")
		} else if !hasConnected {
			return err
		}
		hasConnected = true
		return nil
	})
}

// parseTime parses a flag value as a duration before now, a time today or a date. It returns the zero time for "".
func parseTime(flag, s string, now time.Time) (time.Time, error) {
	if s == "" {
		return time.Time{}, nil
	}
	if d, err := parseDaysOrDuration(s); err == nil && d >= 0 {
		return now.Add(-d), nil
	}
	for _, layout := range []string{time.TimeOnly, "15:04"} {
		if t, err := time.Parse(layout, s); err == nil {
			y, m, d := now.Date()
			return time.Date(y, m, d, t.Hour(), t.Minute(), t.Second(), 0, now.Location()), nil
		}
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02 15:04:05Z07", "2006-01-02 15:04:05", "2006-01-02 15:04", time.DateOnly} {
		if t, err := time.ParseInLocation(layout, strings.Replace(s, " UTC", "Z", 1), time.Local); err == nil {
			return t, nil
		}
	}
	return time.Time{}, fmt.Errorf("--%s %q is not a time: use a form such as 2h, 15:04, 2026-01-31 or 2026-01-31T12:00:00Z", flag, s)
}
