package api

import (
	"fmt"
	"net/netip"
	"strings"
	"time"
)

// Faults of a drill. With DrillWatch, the operator causes the failure.
const (
	DrillSwitchover = "switchover"
	DrillCrash      = "crash"
	DrillIsolate    = "isolate"
	DrillWatch      = "watch"
)

// Routes by which a drill's application reaches the primary.
const (
	RouteFloating = "floating_address"
	RouteHosts    = "host_list"
)

// DrillRequest asks for a measured change of primary.
type DrillRequest struct {
	Fault string `json:"fault"`
	// Wait limits the wait for a new primary, and then the wait for redundancy; nanoseconds.
	Wait time.Duration `json:"wait"`
}

// Timeout bounds the whole drill, with its preparation and cleanup.
func (r DrillRequest) Timeout() time.Duration { return 2*r.Wait + 10*time.Minute }

// DrillReport holds the measurements of a drill. Durations are in nanoseconds, and nil means that a value was not measured.
type DrillReport struct {
	Passed   bool     `json:"passed"`
	Failures []string `json:"failures"`

	Cluster     string    `json:"cluster"`
	Started     time.Time `json:"started"`
	Actor       string    `json:"actor"`
	Version     string    `json:"version"`
	Profile     string    `json:"profile"`
	Replication string    `json:"replication"` // sync or async
	Fault       string    `json:"fault"`
	OldPrimary  string    `json:"old_primary"`
	NewPrimary  string    `json:"new_primary"` // "" if no other node took over

	// Application is nil if that client could not connect before the fault, and in a report of version 0.3.0.
	Application *DrillApplication `json:"application"`
	// Downtime is the cluster's recovery time: the longest time without an acknowledged commit through a surviving node.
	Downtime      time.Duration `json:"downtime"`
	DowntimeStart time.Time     `json:"downtime_start"`
	Acknowledged  int           `json:"acknowledged_commits"`
	Lost          *int          `json:"lost_commits"`
	// FencingMargin runs from the start of the last query that the old primary answered to the new primary's first commit.
	// A negative value means that there were two primaries.
	FencingMargin *time.Duration `json:"fencing_margin"`
	// RedundantAfter runs from the old primary's last commit until the cluster can survive the next failure.
	RedundantAfter *time.Duration `json:"redundant_after"`
	RestoreCheck   *RestoreCheck  `json:"restore_check"`
	NotProven      []string       `json:"not_proven"`
}

// DrillApplication holds the measurement of a client that has the printed timers and starts on the old primary's host.
type DrillApplication struct {
	Route     string           `json:"route"`
	Addresses []netip.AddrPort `json:"addresses"` // in the order in which the client tries them
	Pooler    bool             `json:"pooler"`
	// Resumed is false if the client never committed on a new primary. Downtime is then a lower bound.
	Resumed bool `json:"resumed"`
	// Downtime is the client's longest time without an acknowledged commit.
	Downtime      time.Duration `json:"downtime"`
	DowntimeStart time.Time     `json:"downtime_start"`
}

// DescribeRoute returns the route and its addresses in words.
func (a DrillApplication) DescribeRoute() string {
	var addrs []string
	for _, addr := range a.Addresses {
		addrs = append(addrs, addr.String())
	}
	text := "the list of hosts "
	if a.Route == RouteFloating {
		text = "the floating address "
	}
	text += strings.Join(addrs, ",")
	if a.Pooler {
		text += " and the pooler"
	}
	return text
}

// Verdict returns PASSED or FAILED.
func (r DrillReport) Verdict() string {
	if r.Passed {
		return "PASSED"
	}
	return "FAILED"
}

// Rows returns the label and the text of each line of the report.
func (r DrillReport) Rows() [][2]string {
	const layout, unknown = "2006-01-02 15:04:05 MST", "not measured"
	primary, restore := "none", "none yet (pgha backup check)"
	loss, fencing, redundancy := unknown, unknown, unknown
	if r.NewPrimary != "" {
		primary, redundancy = r.NewPrimary, "not back when the drill ended"
	}
	recovery := fmt.Sprintf("%.2f s through a surviving node, from %s", r.Downtime.Seconds(), r.DowntimeStart.UTC().Format(layout))
	route, downtime := "none", unknown
	if a := r.Application; a != nil {
		route = a.DescribeRoute() + ", starting on " + r.OldPrimary
		downtime = fmt.Sprintf("%.2f s for the application, from %s", a.Downtime.Seconds(), a.DowntimeStart.UTC().Format(layout))
		if !a.Resumed {
			downtime = "at least " + downtime
		}
	}
	if r.Lost != nil {
		loss = fmt.Sprintf("%d of %d acknowledged commits lost", *r.Lost, r.Acknowledged)
	}
	if m := r.FencingMargin; m != nil {
		order := "before"
		if *m <= 0 {
			order = "AFTER"
		}
		fencing = fmt.Sprintf("%s last answered a session on its own host %.2f s %s the first commit on %s",
			r.OldPrimary, m.Abs().Seconds(), order, r.NewPrimary)
	}
	if r.RedundantAfter != nil {
		redundancy = fmt.Sprintf("back after %.1f s, with %s as a replica", r.RedundantAfter.Seconds(), r.OldPrimary)
	}
	if c := r.RestoreCheck; c != nil {
		restore = c.Started.UTC().Format(layout) + ": " + c.Words()
	}
	fault := map[string]string{DrillSwitchover: "switchover from", DrillCrash: "PostgreSQL crash on",
		DrillIsolate: "network isolation of", DrillWatch: "left to the operator, on"}[r.Fault]
	return [][2]string{
		{"Cluster", fmt.Sprintf("%s (%s replication, profile %s, version %s)", r.Cluster, r.Replication, r.Profile, r.Version)},
		{"Started", r.Started.UTC().Format(layout) + " by " + r.Actor},
		{"Fault", fault + " the primary " + r.OldPrimary},
		{"New primary", primary},
		{"Route", route},
		{"Downtime (RTO)", downtime},
		{"Cluster recovery", recovery},
		{"Data loss (RPO)", loss},
		{"Fencing", fencing},
		{"Redundancy", redundancy},
		{"Restore check", restore},
	}
}
