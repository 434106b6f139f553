package api

import (
	"fmt"
	"strings"
	"time"
	"unicode"

	"pgha/internal/host/logs"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// Formatting shared by all status displays.

// DataText describes the durability of acknowledged commits, flagging a risk in capitals.
func (p Promise) DataText() string {
	if p.AtRisk {
		return "AT RISK: " + p.Text
	}
	return p.Text
}

// RoleText returns "primary", "replica (sync)", "replica (remote)", "replica", "witness" or "-".
func (m MemberStatus) RoleText() string {
	switch {
	case m.Role == cluster.RoleWitness:
		return "witness"
	case m.Postgres == Primary:
		return "primary"
	case m.Sync:
		return "replica (sync)"
	case m.Postgres == Replica && m.Remote:
		return "replica (remote)"
	case m.Postgres == Replica:
		return "replica"
	}
	return "-"
}

// StateText returns the member's state, in capitals if it needs attention.
func (m MemberStatus) StateText() string {
	switch {
	case !m.Reachable && m.Waiting != "":
		return "joining"
	case !m.Reachable && m.Postgres != "":
		return "PGHA DOWN"
	case !m.Reachable:
		return "UNREACHABLE"
	case m.Role == cluster.RoleWitness:
		return "running"
	case m.State == "":
		return "starting"
	case m.Maintenance != nil:
		return m.State + " (maintenance)"
	}
	return m.State
}

// Unfit returns why the member is ineligible for promotion, or "". subject names the member in the text. It does not check
// whether the member has all commits.
func (m MemberStatus) Unfit(subject string) string {
	switch {
	case m.Maintenance != nil:
		return subject + " is in maintenance"
	case m.Remote:
		return subject + " is in the remote site " + m.Site
	case !m.Reachable:
		return subject + " does not answer"
	case m.Postgres != Replica:
		return subject + " is not a running replica" + Paren(m.State)
	case m.NoFailover:
		return subject + " is tagged nofailover"
	case m.EtcdAway != "":
		return subject + " has an etcd that " + m.EtcdAway
	case m.EtcdDiffers:
		return subject + " has etcd data that differs from the other members'"
	case m.EtcdUnsure:
		return subject + " may have lost an etcd write"
	}
	return ""
}

// IsVoterDown reports whether the member is a voter that does not answer, with no sign that its etcd still runs.
func (m MemberStatus) IsVoterDown() bool {
	return !m.Reachable && m.PathFault == "" && m.Waiting == "" && m.Voter()
}

// EtcdText returns the member's role in etcd.
func (m MemberStatus) EtcdText() string {
	if m.IsVoterDown() {
		return m.Etcd + " (down)"
	}
	if m.EtcdLeader {
		return m.Etcd + " (leader)"
	}
	return m.Etcd + Paren(m.EtcdAway)
}

// LagText formats the member's replay lag, or "-" if not applicable.
func (m MemberStatus) LagText() string {
	if m.Role == cluster.RoleWitness || m.Postgres == Primary {
		return "-"
	}
	return LagText(m.ReplayLag())
}

// ReplayLag returns the bytes of the primary's WAL that the member has not replayed, or -1 if unknown.
func (m MemberStatus) ReplayLag() int64 {
	if m.LagBytes < 0 {
		return -1
	}
	return m.LagBytes + m.UnreplayedBytes
}

// TimelineText formats the member's timeline, or "-" if it has none.
func (m MemberStatus) TimelineText() string {
	if m.Timeline == 0 {
		return "-"
	}
	return fmt.Sprint(m.Timeline)
}

// DateText formats the date of t and the days until then, or "-" if t is zero.
func DateText(t, now time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return fmt.Sprintf("%s (%d days)", t.Local().Format(time.DateOnly), int(t.Sub(now).Hours()/24))
}

// Age formats a duration coarsely: 40s, 5m, 2h or 3 days.
func Age(d time.Duration) string {
	switch {
	case d < time.Minute:
		return fmt.Sprintf("%ds", int(max(d, 0).Seconds()))
	case d < time.Hour:
		return fmt.Sprintf("%dm", int(d.Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh", int(d.Hours()))
	}
	return fmt.Sprintf("%d days", int(d.Hours()/24))
}

// Line writes the event on one line, with its time, kind and subject in columns.
func (e Event) Line() string {
	subject := e.Subject
	if subject == "" {
		subject = "-"
	}
	return fmt.Sprintf("%s  %-10s  %-12s  %s (%s)",
		e.At.Local().Format("2006-01-02 15:04:05.000"), e.KindText(), subject, Printable(e.Text), Printable(e.Actor))
}

// Printable strips terminal control characters from s, which may come from logs, packages or other programs.
func Printable(s string) string { return logs.Printable(s, "") }

// LagText formats a lag in bytes. A negative lag is "unknown".
func LagText(n int64) string {
	if n < 0 {
		return "unknown"
	}
	return config.FormatBytes(uint64(n))
}

// OrList joins names as "a, b or c".
func OrList(names []string) string { return joinList(names, " or ") }

// AndList joins names as "a, b and c".
func AndList(names []string) string { return joinList(names, " and ") }

func joinList(names []string, lastSeparator string) string {
	out := ""
	for i, name := range names {
		switch {
		case i == 0:
		case i == len(names)-1:
			out += lastSeparator
		default:
			out += ", "
		}
		out += name
	}
	return out
}

// OneLine joins the lines of s, such as joined errors, with semicolons.
func OneLine(s string) string {
	return strings.Join(strings.FieldsFunc(s, func(r rune) bool { return r == '\n' || r == '\r' }), "; ")
}

// Clip sanitizes and truncates text from another node before it is stored and shown.
func Clip(s string) string {
	s = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return -1
		}
		return r
	}, s)
	return strings.ToValidUTF8(s[:min(len(s), 200)], "")
}

// Because returns ": reason", or "" if reason is empty.
func Because(reason string) string {
	if reason == "" {
		return ""
	}
	return ": " + reason
}

// Paren returns " (s)", or "" if s is empty.
func Paren(s string) string {
	if s == "" {
		return ""
	}
	return " (" + s + ")"
}

// KindText returns the event's kind for display: the end of a fault is shown as "resolved".
func (e Event) KindText() string {
	if e.Resolved {
		return "resolved"
	}
	return string(e.Kind)
}
