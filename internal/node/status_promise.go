package node

import (
	"cmp"
	"fmt"
	"strings"

	"pgha/api"
	"pgha/internal/pg/postgres"
)

// promiseOf says what becomes of acknowledged commits, by who has them and by what
// PostgreSQL does with them.
func promiseOf(o observation) api.Promise {
	p, e := promiseOfCopies(o), o.evidence[o.leader]
	switch {
	case !p.Holds || e == nil:
		return p
	case !e.Looked:
		return api.Promise{Mode: p.Mode, Text: fmt.Sprintf("not known yet: pgha looks at what PostgreSQL on %s does with commits", o.leader)}
	}
	p = weakened(p, o)
	p.Text += unloggedText(o.unlogged)
	return p
}

// unloggedText names the tables that no promise holds for: their owners have chosen so,
// but on a single server they keep their rows.
func unloggedText(u postgres.Unlogged) string {
	if u.Count == 0 {
		return ""
	}
	what, names := "1 unlogged table is", strings.Join(u.Names, ", ")
	if u.Count > 1 {
		what = fmt.Sprintf("%d unlogged tables are", u.Count)
	}
	if u.Count > len(u.Names) {
		names += ", …"
	}
	return fmt.Sprintf("; %s empty after each change of the primary: %s", what, names)
}

// weakened takes from a promise what settings on the nodes that it names break.
func weakened(p api.Promise, o observation) api.Promise {
	var all, some []string // that concern all commits, and those of some
	for _, m := range o.members {
		e := o.evidence[m.Name]
		if e == nil || m.Name != o.leader && !m.Sync {
			continue
		}
		for _, d := range e.Dangers {
			switch {
			case !d.Commits:
				continue
			case d.Whose == "":
				all = append(all, fmt.Sprintf("%s=%s on %s: %s", d.Name, d.Value, m.Name, d.Harm))
			default:
				some = append(some, fmt.Sprintf("%s (%s=%s)", d.Whose, d.Name, d.Value))
			}
			p.Weakened = append(p.Weakened, d)
		}
	}
	switch {
	case len(p.Weakened) == 0:
		return p
	case len(all) > 0 && p.Mode == "sync":
		p.Text = "synchronous, but " + strings.Join(all, "; ")
	case len(all) > 0:
		p.Text = "asynchronous, but " + strings.Join(all, "; ")
	case p.Mode == "sync":
		p.Text += ", but those of " + strings.Join(some, ", ")
	default:
		p.Text += ", and a crash commits of " + strings.Join(some, ", ")
	}
	p.Holds, p.AtRisk = false, true
	return p
}

// heed notes what the nodes' PostgreSQL do with commits. A standby that the primary's
// commits do not wait for is none that is in sync, whatever Patroni's key says.
func (o *observation) heed(reports map[string]api.Report) {
	o.evidence = map[string]*api.Evidence{}
	for name, r := range reports {
		o.evidence[name] = r.Postgres.Evidence
	}
	o.unlogged = reports[o.leader].Unlogged
	e := o.evidence[o.leader]
	if e == nil || o.async {
		return
	}
	for i := range o.members {
		m := &o.members[i]
		m.Sync = m.Sync && (m.Name == o.leader || postgres.WaitsFor(e.Standbys, m.Name))
	}
}

func promiseOfCopies(o observation) api.Promise {
	var sync, named []string // who is in sync and answers; who is by Patroni's word, which no commit precedes
	var behind []string      // should have every commit, but do not
	lag, replicas := int64(0), 0
	for _, m := range o.members {
		if m.LacksCommits && (m.Sync || m.Name == o.last) {
			behind = append(behind, m.Name)
		}
		runs := m.Reachable && m.Postgres == api.Replica
		// Patroni rewrites the sync key before it promotes, so the heir is no longer listed there.
		promoted := runs && m.Name == o.heir && m.Name != o.last
		if (m.Sync || promoted) && m.Name != o.leader && !m.LacksCommits || o.hasAll(m) {
			named = append(named, m.Name)
			if runs {
				sync = append(sync, m.Name)
			}
		}
		if runs && !m.NotStreaming {
			replicas++
			lag = max(lag, m.LagBytes)
		}
	}
	switch {
	case o.async:
		return promiseAsync(o, lag, replicas)
	case len(sync) == 0 && len(behind) > 0:
		text := "synchronous; there is no primary now, and acknowledged commits are missing on " + strings.Join(behind, ", ")
		return api.Promise{Mode: "sync", AtRisk: true, Text: text}
	case o.leader == "":
		return promiseWithoutPrimary(cmp.Or(o.last, o.silent, "the last primary"), sync, named)
	case len(sync) > 0:
		return api.Promise{Mode: "sync", Holds: true, Text: "synchronous: every acknowledged commit is on " + o.leader + " and " + strings.Join(sync, ", ")}
	case len(named) > 0:
		return api.Promise{Mode: "sync", Text: fmt.Sprintf("synchronous: every acknowledged commit is on %s and %s, which is away", o.leader, strings.Join(named, ", "))}
	}
	return api.Promise{Mode: "sync", AtRisk: true, Text: "synchronous, but no replica is in sync now: commits are on " + o.leader + " alone"}
}

func promiseAsync(o observation, lag int64, replicas int) api.Promise {
	switch {
	case o.leader == "":
		return api.Promise{Mode: "async", AtRisk: true, Text: "asynchronous; there is no primary now, and what it had not sent to a replica is on its disk alone"}
	case replicas == 0:
		return api.Promise{Mode: "async", AtRisk: true, Text: "asynchronous, and no replica streams: the loss of the primary would lose data"}
	}
	return api.Promise{Mode: "async", Holds: true, Text: fmt.Sprintf("asynchronous: the loss of the primary would lose what a replica has not received (now %s)", api.LagText(lag))}
}

// promiseWithoutPrimary says where the acknowledged commits are when nobody adds to
// them.
func promiseWithoutPrimary(last string, sync, named []string) api.Promise {
	switch {
	case len(sync) > 0:
		return api.Promise{Mode: "sync", Text: "synchronous; there is no primary now, and every acknowledged commit is on " + strings.Join(sync, ", ")}
	case len(named) > 0:
		return api.Promise{Mode: "sync", Text: fmt.Sprintf("synchronous; there is no primary now, and every acknowledged commit is on %s and %s", last, strings.Join(named, ", "))}
	}
	return api.Promise{Mode: "sync", AtRisk: true, Text: fmt.Sprintf("synchronous; there is no primary now, and no replica was in sync: the last commits may be on %s alone", last)}
}
