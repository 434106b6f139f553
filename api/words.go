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

// The words in which an operator reads a status, wherever it is shown.

// DataText says whether acknowledged commits are safe, in capitals where they may
// not be.
func (p Promise) DataText() string {
	if p.AtRisk {
		return "AT RISK: " + p.Text
	}
	return p.Text
}

// RoleText names the member's part now: primary, replica (sync), replica, witness,
// or - for none.
func (m MemberStatus) RoleText() string {
	switch {
	case m.Role == cluster.RoleWitness:
		return "witness"
	case m.Postgres == Primary:
		return "primary"
	case m.Sync:
		return "replica (sync)"
	case m.Postgres == Replica:
		return "replica"
	}
	return "-"
}

// StateText says whether the member runs. What needs a hand is in capitals.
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

// Unfit says why the member could not take over from any primary, or "". who is its name,
// or another word for it. Whether it has all commits is another question.
func (m MemberStatus) Unfit(who string) string {
	switch {
	case m.Maintenance != nil:
		return who + " is in maintenance"
	case !m.Reachable:
		return who + " does not answer"
	case m.Postgres != Replica:
		return who + " is not a running replica" + Paren(m.State)
	case m.NoFailover:
		return who + " is tagged nofailover"
	case m.EtcdAway != "":
		return who + " has an etcd that " + m.EtcdAway
	case m.EtcdDiffers:
		return who + " holds other data of etcd than the rest"
	case m.EtcdUnsure:
		return who + " may have lost a write of etcd"
	}
	return ""
}

// EtcdText says what the member is to etcd.
func (m MemberStatus) EtcdText() string {
	if m.EtcdLeader {
		return m.Etcd + " (leader)"
	}
	return m.Etcd + Paren(m.EtcdAway)
}

// LagText says how far the member is behind the primary; - where that means
// nothing.
func (m MemberStatus) LagText() string {
	if m.Role == cluster.RoleWitness || m.Postgres == Primary {
		return "-"
	}
	return LagText(m.LagBytes)
}

// TimelineText is the timeline of the member's PostgreSQL; - for none.
func (m MemberStatus) TimelineText() string {
	if m.Timeline == 0 {
		return "-"
	}
	return fmt.Sprint(m.Timeline)
}

// DateText writes the day of t and how far away it is; - for none.
func DateText(t, now time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return fmt.Sprintf("%s (%d days)", t.Local().Format(time.DateOnly), int(t.Sub(now).Hours()/24))
}

// Age writes how long something has lasted, roughly: 40s, 5m, 2h or 3 days.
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
	about := e.Subject
	if about == "" {
		about = "-"
	}
	return fmt.Sprintf("%s  %-10s  %-12s  %s (%s)", e.At.Local().Format("2006-01-02 15:04:05.000"), e.Kind, about, Printable(e.Text), Printable(e.Actor))
}

// Printable takes out of a text what would steer a terminal: parts of it come from
// logs, packages and other programs.
func Printable(s string) string { return logs.Printable(s, "") }

// LagText says how far something is behind, in bytes; below 0 is unknown.
func LagText(n int64) string {
	if n < 0 {
		return "unknown"
	}
	return config.FormatBytes(uint64(n))
}

// OrList writes names as "a or b".
func OrList(names []string) string {
	out := ""
	for i, name := range names {
		switch {
		case i == 0:
		case i == len(names)-1:
			out += " or "
		default:
			out += ", "
		}
		out += name
	}
	return out
}

// OneLine writes a text, such as that of joined errors, on one line.
func OneLine(s string) string {
	return strings.Join(strings.FieldsFunc(s, func(r rune) bool { return r == '\n' || r == '\r' }), "; ")
}

// Clip bounds what another node says of itself before it is kept and shown.
func Clip(s string) string {
	s = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return -1
		}
		return r
	}, s)
	return strings.ToValidUTF8(s[:min(len(s), 200)], "")
}

// Because writes a reason behind what was done for it; nothing for none.
func Because(reason string) string {
	if reason == "" {
		return ""
	}
	return ": " + reason
}

// Paren writes a remark in parentheses behind something; nothing for none.
func Paren(s string) string {
	if s == "" {
		return ""
	}
	return " (" + s + ")"
}
