package main

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/ui/top"
)

func runTopHistory(c *cli.Context) error {
	req, err := parseTopHistory(c, time.Now())
	if err != nil {
		return err
	}
	history, err := localClient().TopHistory(c.Context, req)
	if err != nil {
		return err
	}
	if c.Bool("json") {
		return outputJSON(c, history)
	}
	fmt.Fprintln(c.App.Writer, strings.Join(top.HistoryLines(history), "\n"))
	return nil
}

func parseTopHistory(c *cli.Context, now time.Time) (req api.TopHistoryRequest, err error) {
	for _, flag := range []string{"all", "queries", "sort", "cancel", "terminate"} {
		if c.IsSet(flag) {
			return req, fmt.Errorf("--%s applies only to the present: use it without --at, --since and --until", flag)
		}
	}
	times := map[string]time.Time{}
	for _, flag := range []string{"at", "since", "until"} {
		times[flag], err = parseTime(flag, c.String(flag), now)
		if err != nil {
			return req, err
		}
		if times[flag].After(now) {
			return req, fmt.Errorf("--%s %q is in the future: give an earlier time, with its date if it is not today", flag, c.String(flag))
		}
	}
	req = api.TopHistoryRequest{Node: c.String("node"), At: times["at"], Since: times["since"], Until: times["until"]}
	switch {
	case c.IsSet("until") && req.Since.IsZero():
		return req, errors.New("--until ends a period: use it with --since")
	case req.At.IsZero() == req.Since.IsZero():
		return req, errors.New("give a time with either --at or --since")
	case !req.Until.IsZero() && !req.Until.After(req.Since):
		return req, errors.New("the period is empty: --until must be later than --since")
	}
	return req, nil
}
