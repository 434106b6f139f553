package main

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/host/logs"
	"pgha/internal/model/config"
)

// auditLookback is how long before --since the login of a session is searched, which names the client of its statements.
const auditLookback = 24 * time.Hour

// showAudit prints logins, statements and operators' actions. It reads all data nodes, because a client may have come through any.
func showAudit(c *cli.Context, q logs.Query) error {
	members, err := api.OpenMembers(config.DefaultPaths())
	if err != nil {
		return err
	}
	sources := memberLogs(config.DefaultPaths(), members, members.Names(), true)
	trail := logs.AuditTrail{Proxies: members.DataAddresses()}
	var backlog []logs.Record
	show := func(r logs.Record) { backlog = append(backlog, r) }
	input := logs.Query{Component: logs.Audit, Until: q.Until, Lines: logs.MaxLines, Follow: q.Follow}
	if !q.Since.IsZero() {
		input.Since = q.Since.Add(-auditLookback)
	}
	read := 0
	input.OnPast = func() {
		if read >= logs.MaxLines {
			fmt.Fprintf(os.Stderr, "pgha: only the last %d log lines were read: choose an earlier end with --until\n", logs.MaxLines)
		}
		show = func(r logs.Record) { printAudit(c, r) }
		for _, r := range logs.Newest(logs.MergeFailures(backlog), q.Lines) {
			show(r)
		}
	}
	view, _ := localClient().Settings(c.Context) // the logs can be read while the daemon is down
	if slices.ContainsFunc(view.Values, func(v config.Value) bool { return v.Key == "audit" && v.Value == "off" }) {
		fmt.Fprintln(os.Stderr, "pgha: successful logins and DDL are not logged: pgha config set audit=on")
	}
	nodes := c.StringSlice("node")
	return logs.Aggregate(c.Context, sources, input, func(r logs.Record) {
		read++
		r, ok := trail.Add(r)
		if ok && r.Level >= q.Level && !r.Time.Before(q.Since) && (len(nodes) == 0 || slices.Contains(nodes, r.Node)) {
			show(r)
		}
	}, reportLogAvailability)
}

func printAudit(c *cli.Context, r logs.Record) {
	if c.Bool("json") {
		fmt.Fprintf(c.App.Writer, "%s\n", r.JSON())
		return
	}
	if part, ok := r.Fields[logs.FieldPart]; ok {
		r.Msg = fmt.Sprintf("(part %v) %s", part, r.Msg)
	}
	if cause, ok := r.Fields[logs.FieldError]; ok {
		r.Msg = fmt.Sprintf("(%v) %s", cause, r.Msg)
	}
	line := fmt.Sprintf("%s %-8s %-16s %-15s %q@%q %s", r.Time.Local().Format("2006-01-02 15:04:05.000"), r.Node,
		r.Fields[logs.FieldEvent], r.Fields[logs.FieldClient], r.Fields[logs.FieldUser], r.Fields[logs.FieldDatabase], r.Msg)
	fmt.Fprintln(c.App.Writer, escapeInvisible(strings.TrimSpace(line)))
}

// escapeInvisible writes line breaks and other control characters as escapes. With a space instead, the statement after a comment
// would look like a part of it.
func escapeInvisible(text string) string {
	var out strings.Builder
	for _, r := range text {
		if unicode.IsGraphic(r) {
			out.WriteRune(r)
		} else {
			out.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	return out.String()
}
