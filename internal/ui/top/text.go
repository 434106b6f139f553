// Package top displays sessions, lock waits and slow queries, as text or as a refreshing view.
package top

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/charmbracelet/x/ansi"

	"pgha/api"
	"pgha/internal/pg/activity"
)

// Lines returns a summary, the remedy for the worst blocker, and the table of sessions or queries.
func Lines(t api.Top) []string {
	lines := []string{summaryLine(t)}
	if len(t.Sessions) > 0 && t.Sessions[0].Blocks > 0 && !t.Sessions[0].Internal {
		s := t.Sessions[0]
		remedy := fmt.Sprintf("pgha top --node %s --terminate %d", t.Node, s.PID)
		if s.PID == 0 {
			remedy = "run COMMIT PREPARED or ROLLBACK PREPARED in its database"
		} else if loss := s.Loss(); loss != "" {
			remedy = "end it only if it will not finish (pgha help top), because that " + loss
		}
		lines = append(lines, "  -> to release the locks of the first row: "+api.Printable(remedy))
	}
	return append(lines, tableLines(t)...)
}

func summaryLine(t api.Top) string {
	return api.Printable(fmt.Sprintf("%s (%s): %d of %d connections, %d active, %d waiting for a lock",
		t.Node, t.Role, t.Connections, t.MaxConnections, t.Active, t.Waiting))
}

func tableLines(t api.Top) []string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 4, 2, ' ', 0)
	if t.Queries != nil {
		fmt.Fprintln(w, "\nTOTAL\tCALLS\tMEAN\tMAX\tROWS\tUSER@DATABASE\tQUERY")
	} else {
		fmt.Fprintln(w, "\nPID\tUSER@DATABASE\tCLIENT\tAPPLICATION\tSTATE\tAGE\tQUERY")
	}
	for _, q := range t.Queries {
		fmt.Fprintf(w, "%.1fs\t%d\t%.2fms\t%.0fms\t%d\t%s@%s\t%s\n", q.TotalMS/1000, q.Calls, q.MeanMS, q.MaxMS, q.Rows,
			q.User, q.Database, q.Query)
	}
	for _, s := range t.Sessions {
		pid := strconv.Itoa(s.PID)
		if s.PID == 0 {
			pid, s.Query = "-", strconv.Quote(s.Prepared)
		}
		fmt.Fprintf(w, "%s%s\t%s\t%s\t%s\t%s\t%s\t%s\n", strings.Repeat("  ", min(s.Depth, 8)), pid,
			strings.Trim(s.User+"@"+s.Database, "@"), cmp.Or(s.Client, "-"),
			ansi.Truncate(cmp.Or(s.Application, "-"), 20, "…"), stateText(s), api.Age(time.Duration(s.Seconds)*time.Second), s.Query)
	}
	_ = w.Flush() // a strings.Builder cannot fail
	if t.Omitted > 0 {
		fmt.Fprintf(&b, "and %d more sessions\n", t.Omitted)
	}
	var lines []string
	for line := range strings.Lines(b.String()) {
		lines = append(lines, strings.TrimRight(api.Printable(line), " "))
	}
	return lines
}

func stateText(s activity.Session) string {
	var blockers []string
	for _, pid := range s.BlockedBy {
		if pid == 0 {
			blockers = append(blockers, "prepared")
		} else {
			blockers = append(blockers, strconv.Itoa(pid))
		}
	}
	text := s.State
	switch {
	case len(blockers) > 3:
		text = fmt.Sprintf("waits for %d sessions", len(blockers))
	case len(blockers) > 0:
		text = "waits for " + strings.Join(blockers, ", ")
	case s.State == "active" && s.Wait != "":
		text += " (" + s.Wait + ")"
	}
	if s.Workers > 0 {
		text += fmt.Sprintf(", %d processes", s.Workers+1)
	}
	if s.Blocks > 0 {
		text += fmt.Sprintf(", blocks %d", s.Blocks)
	}
	if s.Deadlock {
		text += ", deadlock"
	}
	return text
}
