package top

import (
	"fmt"
	"time"

	"pgha/api"
)

// HistoryLines returns each node's recorded sessions or load, with times in the local zone.
func HistoryLines(h api.TopHistory) (lines []string) {
	for i, n := range h.Nodes {
		if i > 0 {
			lines = append(lines, "")
		}
		for _, line := range nodeLines(n) {
			lines = append(lines, api.Printable(line))
		}
	}
	return lines
}

func nodeLines(n api.NodeHistory) []string {
	switch {
	case n.Error != "":
		return []string{fmt.Sprintf("%s: its samples are missing here: %s", n.Node, n.Error)}
	case n.Sample != nil: // without a remedy, because the PID may belong to another session by now
		return append([]string{timeText(n.Sample.At) + " on " + summaryLine(*n.Sample)}, tableLines(*n.Sample)...)
	case n.Load != nil:
		return loadLines(n.Node, *n.Load)
	}
	lines := []string{n.Node + ": no active session was recorded then"}
	if !n.Nearest.IsZero() {
		lines = append(lines, "  -> the nearest sample: "+momentCommand(n.Node, n.Nearest))
	}
	return lines
}

func loadLines(node string, load api.SessionLoad) []string {
	average := min(float64(load.Seconds)/load.Until.Sub(load.Since).Seconds(), float64(load.Peak))
	lines := []string{
		fmt.Sprintf("%s from %s to %s: %.2f active sessions on average, %d at most",
			node, timeText(load.Since), timeText(load.Until), average, load.Peak),
		"  -> the busiest moment: " + momentCommand(node, load.PeakAt),
	}
	addTable := func(title string, shares []api.LoadShare) {
		lines = append(lines, "", "SHARE     TIME  "+title)
		for _, s := range shares {
			percent := 100 * float64(s.Seconds) / float64(load.Seconds)
			lines = append(lines, fmt.Sprintf("%4.0f%% %8s  %s", percent, api.Age(time.Duration(s.Seconds)*time.Second), s.Name))
		}
	}
	addTable("WAIT", load.Waits)
	addTable("QUERY", load.Queries)
	addTable("USER@DATABASE", load.Users)
	return lines
}

func timeText(at time.Time) string { return at.Local().Format(time.DateTime + " MST") }

func momentCommand(node string, at time.Time) string {
	return fmt.Sprintf("pgha top --node %s --at %s", node, at.Local().Format(time.RFC3339))
}
