package web

import "pgha/api"

const running = "running"

// writePathRows returns the components of a data node in the order in which a write passes them. All nodes have equally many.
func writePathRows(s api.Status, m api.MemberStatus) (rows []row) {
	if len(s.Floating) > 0 {
		rows = append(rows, floatingRow(s, m))
	}
	rows = append(rows, proxyRow(s, m))
	if s.Pooler != "" {
		rows = append(rows, processRow(m, api.PartPooler, "pool", s.Pooler+" mode"))
	}
	return append(rows, gateRow(s, m), postgresRow(m))
}

func floatingRow(s api.Status, m api.MemberStatus) row {
	r := row{Icon: "floating", Title: "Floating IP", Value: "not held", Tone: "idle"}
	switch address := heldAddress(s, m.Name); {
	case !m.Reachable:
		r.Value = "unknown"
	case address != "":
		r.Value, r.Tone = truncate(address, 18), "good"
	case m.Name == s.Leader:
		r.Tone = "bad"
	}
	return r
}

// heldAddress returns the floating address that a node holds, or "".
func heldAddress(s api.Status, node string) string {
	for _, f := range s.Floating {
		if f.Holder == node {
			return f.Address.String()
		}
	}
	return ""
}

// proxyRow shows what receives a connection to the node's read-write port.
func proxyRow(s api.Status, m api.MemberStatus) row {
	r := processRow(m, api.PartHAProxy, "proxy", "routing to "+truncate(s.Leader, 10))
	switch {
	case r.Tone != "good":
	case s.Health == api.Unknown:
		r.Value = running
	case s.Health == api.NoLeader:
		r.Value, r.Tone = "no primary", "idle"
	case !isBypassing(s, m):
	case s.Pooler != "": // that also depends on PgBouncer's version and older sessions, which the status lacks
		r.Value = "bypassed if possible"
	default:
		r.Icon, r.Title, r.Value = "bypass", "Kernel bypass", "skips HAProxy"
	}
	return r
}

// isBypassing reports whether the node's kernel takes new connections past HAProxy.
func isBypassing(s api.Status, m api.MemberStatus) bool {
	serves := m.Name == s.Leader && s.Gate != nil && s.Gate.Owner == m.Name && s.Gate.Open
	paused := s.Restoring != nil || s.Major.Underway()
	return s.Bypass && serves && !paused && !s.Conditions.On(m.Name).Has(api.CodeBypass)
}

// processRow shows the job of a supervised process while it runs, and otherwise its state.
func processRow(m api.MemberStatus, name, icon, job string) row {
	r := row{Icon: icon, Title: childName(name), Value: job, Tone: "good"}
	switch state := childState(m, name); {
	case !m.Reachable:
		r.Value, r.Tone = "unknown", "idle"
	case state != running:
		r.Value, r.Tone = truncate(state, 18), "bad"
	}
	return r
}

func childState(m api.MemberStatus, name string) string {
	for _, child := range m.Children {
		if child.Name == name {
			return child.State
		}
	}
	return "not running"
}

// gateRow shows whether the node's gate admits writes.
func gateRow(s api.Status, m api.MemberStatus) row {
	r := row{Icon: "shut", Title: "Fencing", Value: "writes blocked", Tone: "idle"}
	g := s.Gate
	switch {
	case g == nil:
		r.Value = "unknown"
	case g.Owner != m.Name && m.Reachable && m.Postgres == api.Replica:
		r.Value = "standing by"
	case g.Owner != m.Name:
	case g.Unknown:
		r.Value, r.Tone = "lease expiring", "bad"
	case g.Open:
		r.Icon, r.Value, r.Tone = "open", "holds write lease", "good"
	default:
		r.Value, r.Tone = "fenced", "bad"
	}
	return r
}

func postgresRow(m api.MemberStatus) row {
	r := row{Icon: "postgres", Title: "PostgreSQL", Tone: "good"}
	switch {
	case m.Postgres == "primary":
		r.Value, r.Tone = "primary", "lead"
	case !m.Reachable:
		r.Value, r.Tone = "unknown", "idle"
	case m.Postgres == "replica" && m.Sync:
		r.Value = "replica, in sync"
	case m.Postgres == "replica" && m.Remote:
		r.Value = "replica, remote"
	case m.Postgres == "replica":
		r.Value, r.Tone = "replica", "warn"
	case m.State != "":
		r.Value, r.Tone = truncate(m.State, 18), "bad"
	default:
		r.Value, r.Tone = "not running", "bad"
	}
	return r
}
