package doctor

import (
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
)

// Thresholds of the PostgreSQL checks.
const (
	maxLag             = 256 << 20 // bytes
	maxRetainedWAL     = 1 << 30   // bytes
	maxRetainedPercent = 15        // percent of the disk
	maxTransactionAge  = time.Hour
	maxArchiveDelay    = time.Hour
)

var postgresChecks = []Check{
	{
		ID: checkPostgres, Group: "PostgreSQL", Subject: "that PostgreSQL runs", needs: []string{srcPgha},
		dataOnly: true, causes: []string{checkPorts, checkProcesses, "quorum", "starting"},
		Impact: "A data node without a running PostgreSQL holds no copy that could take over.",
		Remedy: "Patroni starts it again and again; pgha logs patroni and pgha logs postgres on that node say what keeps it.",
		node:   func(_ *Observation, f *Facts) verdict { return decidePostgres(f.Pgha.Report) },
	},
	{
		ID: checkPorts, Group: "PostgreSQL", Subject: "that no other program has a port of the node",
		needs: []string{srcPgha}, dataOnly: true,
		Impact: "Who needs the port cannot start: clients are refused on this node, or it holds no copy that could take over.",
		Remedy: "Stop that program, and keep it from starting at boot: systemctl status PID names its unit, systemctl disable --now UNIT ends it. pgha tries again by itself.",
		node:   func(o *Observation, f *Facts) verdict { return fromReport(api.CodePortTaken)(o, f).onNode() },
	},
	{
		ID: checkProcesses, Group: "PostgreSQL", Subject: "that Patroni and HAProxy run",
		needs: []string{srcPgha}, dataOnly: true, causes: []string{checkPorts},
		Impact: "Patroni runs PostgreSQL, and HAProxy lets clients in.",
		Remedy: "pgha starts them again; the log of the part says why it ends: pgha logs patroni, pgha logs haproxy.",
		node:   func(_ *Observation, f *Facts) verdict { return decideProcesses(f.Pgha.Report.Children) },
	},
	{
		ID: "replication", Group: "PostgreSQL", Subject: "that every replica streams and keeps up",
		needs: []string{srcPostgres}, dataOnly: true,
		causes: []string{checkMembers, checkPostgres, checkProcesses, checkNetwork, "timelines"},
		Impact: "A replica that is behind loses commits when it takes over, or may not take over.",
		Remedy: "pgha logs postgres on the replica says why it does not stream. If the WAL that it needs is gone, make a new copy: pgha reinit NODE.",
		node:   decideReplication,
	},
	{
		ID: "slots", Group: "PostgreSQL", Subject: "replication slots that keep WAL",
		needs: []string{srcPostgres}, dataOnly: true, causes: []string{checkMembers},
		Impact: "WAL is kept for a slot that nobody reads from, until the disk is full or the slot is given up.",
		Remedy: "Bring back who reads from it, or drop it: SELECT pg_drop_replication_slot('NAME') in pgha psql.",
		node:   decideSlots,
	},
	{
		ID: "archiving", Group: "PostgreSQL", Subject: "that WAL is archived where that is set up",
		needs: []string{srcPostgres}, dataOnly: true, causes: []string{checkRepository},
		Impact: "WAL that cannot be archived stays on the disk until that is full, and backups have a gap.",
		Remedy: "pgha logs postgres shows what the archive command says. It works again without a restart.",
		node:   func(o *Observation, f *Facts) verdict { return decideArchiving(f.Postgres, o.backups() != nil) },
	},
	{
		ID: "connections", Group: "PostgreSQL", Subject: "free connections", needs: []string{srcPostgres}, dataOnly: true,
		Impact: "When they are used up, clients are refused.",
		Remedy: "Find who holds them: SELECT usename, state, count(*) FROM pg_stat_activity GROUP BY 1, 2 in pgha psql. Pool them in the application, or allow more: pgha config set --restart postgresql.max_connections=N.",
		node: func(_ *Observation, f *Facts) verdict {
			return decideConnections(f.Postgres.Connections, f.Postgres.MaxConnections)
		},
	},
	{
		ID: "long-transactions", Group: "PostgreSQL", Subject: "transactions that are open for long",
		needs: []string{srcPostgres}, dataOnly: true,
		Impact: "Nothing that was deleted since then can be cleaned up: tables grow and queries become slow.",
		Remedy: "Ask whose it is, then end it: SELECT pg_terminate_backend(PID) in pgha psql.",
		node: func(_ *Observation, f *Facts) verdict {
			t := f.Postgres.Oldest
			if t.Age < maxTransactionAge {
				return verdict{}
			}
			return warn(fmt.Sprintf("a transaction is open for %s: %s", formatDuration(t.Age), t.Who),
				fmt.Sprintf("pgha psql --node %s -c 'SELECT pg_terminate_backend(%d)'", f.Node, t.PID))
		},
	},
	{
		ID: "prepared-transactions", Group: "PostgreSQL", Subject: "prepared transactions that nobody ends",
		needs: []string{srcPostgres}, dataOnly: true,
		Impact: "They hold their locks and keep tables from being cleaned up, over restarts too.",
		Remedy: "The application's transaction manager should end it. If it is gone: ROLLBACK PREPARED 'NAME', in the transaction's database.",
		node: func(_ *Observation, f *Facts) verdict {
			t := f.Postgres.Prepared
			if t.Age < maxTransactionAge {
				return verdict{}
			}
			return warn(fmt.Sprintf("a prepared transaction waits for %s: %s", formatDuration(t.Age), t.Who),
				"end it in its database: ROLLBACK PREPARED")
		},
	},
	{
		ID: "wraparound", Group: "PostgreSQL", Subject: "the distance to the wraparound of transaction numbers",
		needs: []string{srcPostgres}, dataOnly: true,
		Impact: "At 2 billion PostgreSQL takes no more writes until the database is vacuumed.",
		Remedy: "Remove what holds VACUUM up (long transactions, prepared ones, slots), then run VACUUM (FREEZE) in the database that is named.",
		node: func(_ *Observation, f *Facts) verdict {
			return render(api.Wraparound(f.Postgres.XIDDatabase, "transaction or multixact", f.Postgres.XIDAge)...)
		},
	},
	{
		ID: "checksums", Group: "PostgreSQL", Subject: "pages whose checksum was wrong", needs: []string{srcPostgres}, dataOnly: true,
		Impact: "The disk or the memory has changed data. The other node has its own copy.",
		Remedy: "On a replica: pgha reinit NODE. On the primary: switch over first (pgha switchover), then make a new copy. Look for errors of the disk: journalctl -k. " +
			"After a repair by other means, clear the counter: SELECT pg_stat_reset() in the affected database.",
		node: func(_ *Observation, f *Facts) verdict {
			v := render(api.ChecksumFailures(f.Postgres.Checksums)...)
			v.command = "pgha reinit " + f.Node
			if !f.Postgres.Recovery {
				v.command = "pgha switchover, then " + v.command
			}
			return v
		},
	},
	{
		ID: "pg-hba", Group: "PostgreSQL", Subject: "that pg_hba.conf is as the settings ask, and lets clients in",
		needs: []string{srcSettings, srcPostgres}, dataOnly: true,
		Impact: "The first line that fits decides: one line too many shuts every client out.",
		Remedy: "pgha config get hba shows your own lines, and pgha config diff the last change. A file that was changed by hand is written again: pgha reload.",
		node:   decideHBA,
	},
	{
		ID: "passwords", Group: "PostgreSQL", Subject: "passwords that cannot be used", needs: []string{srcPostgres}, dataOnly: true,
		Impact: "A password that has expired lets nobody in. One that is stored as md5 does with md5=on alone, and whoever reads what is stored can log in with it.",
		Remedy: "Set the password again: pgha user passwd NAME. Without md5 passwords, pgha config set md5=off.",
		node:   decidePasswords,
	},
	{
		ID: "roles", Group: "PostgreSQL", Subject: "the roles that replication and pg_rewind log in as",
		needs: []string{srcPostgres}, dataOnly: true,
		Impact: "Without their rights a replica cannot follow, or not come back after a failover; with more, a stolen certificate is worth more.",
		Remedy: "pgha puts them right by itself. If a finding stays, pgha logs says what keeps it.",
		node: func(_ *Observation, f *Facts) verdict {
			if f.Postgres.Recovery || len(f.Postgres.RoleDrift) == 0 {
				return verdict{}
			}
			return warn(joinTruncated(f.Postgres.RoleDrift), "pgha logs").onNode()
		},
	},
	{
		ID: "settings", Group: "PostgreSQL", Subject: "that every node follows the settings", needs: []string{srcSettings},
		dataOnly: true, causes: []string{checkPostgres, checkProcesses},
		Impact: "A node that does not follow behaves otherwise once it takes over.",
		Remedy: "The finding says what keeps the node; pgha config diff shows the last change.",
		node: func(_ *Observation, f *Facts) verdict {
			if len(f.Settings.Problems) == 0 {
				return verdict{}
			}
			return warn("it does not follow the settings: "+joinTruncated(f.Settings.Problems), "pgha config diff")
		},
	},
	{
		ID: "settings-restart", Group: "PostgreSQL", Subject: "settings that wait for a restart",
		needs: []string{srcSettings}, dataOnly: true,
		Impact: "They come into force at the next restart, perhaps in the middle of a failover.",
		Remedy: "pgha restart --rolling --pending, when it suits: the primary switches over first.",
		node: func(_ *Observation, f *Facts) verdict {
			if len(f.Settings.Pending) == 0 {
				return verdict{}
			}
			return warn("PostgreSQL has to be restarted for "+joinTruncated(f.Settings.Pending), "pgha restart --rolling --pending")
		},
	},
	{
		ID: "settings-foreign", Group: "PostgreSQL", Subject: "settings that were not made with pgha config",
		needs: []string{srcSettings}, dataOnly: true,
		Impact: "They are on one node alone, or are not in the history, and nobody expects them after a failover.",
		Remedy: "Set them with pgha config set, and take them out where they are: ALTER SYSTEM RESET NAME.",
		node: func(_ *Observation, f *Facts) verdict {
			if len(f.Settings.Foreign) == 0 {
				return verdict{}
			}
			return note("settings were made past pgha config: "+joinTruncated(f.Settings.Foreign), "pgha config show")
		},
	},
}

// joinTruncated joins the first three texts and counts the rest.
func joinTruncated(texts []string) string {
	const maxShown = 3
	if len(texts) <= maxShown {
		return strings.Join(texts, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(texts[:maxShown], ", "), len(texts)-maxShown)
}

func decidePostgres(r api.Report) verdict {
	switch {
	case r.Postgres.Role != "":
		return verdict{}
	case isCloning(r):
		return warn("it is being copied from the primary", "wait: pgha status shows when it is done")
	case r.Postgres.State == "starting":
		return warn("PostgreSQL is starting", "wait, or see what it does: pgha logs postgres").onNode()
	}
	return critical("PostgreSQL does not run: "+r.Postgres.State, "pgha logs patroni").onNode()
}

func isCloning(r api.Report) bool { return strings.Contains(r.Postgres.State, "creating replica") }

func decideProcesses(children []api.ChildReport) verdict {
	var vs []verdict
	for _, c := range children {
		if c.State == "running" {
			continue
		}
		text := fmt.Sprintf("%s is %s", c.Name, c.State)
		if c.Reason != "" {
			text += ": " + c.Reason
		}
		vs = append(vs, critical(text, "pgha logs "+c.Name).onNode())
	}
	return combine(vs...)
}

func decideReplication(o *Observation, f *Facts) verdict {
	if f.Postgres.Recovery {
		return verdict{} // checked on the primary
	}
	var vs []verdict
	for _, m := range o.dataNodes() {
		if s, _ := o.memberStatus(m.Name); m.Name == f.Node || m.State == cluster.StateJoining || s.Postgres == "" && s.Reachable {
			continue // still joining, or reported by checkPostgres
		}
		i := slices.IndexFunc(f.Postgres.Standbys, func(s Standby) bool { return s.Name == m.Name })
		switch {
		case i < 0:
			vs = append(vs, critical(m.Name+" does not stream from the primary", "on "+m.Name+": pgha logs postgres"))
		case f.Postgres.Standbys[i].Lag > maxLag:
			s := f.Postgres.Standbys[i]
			vs = append(vs, warn(fmt.Sprintf("%s is %s behind (%s)", m.Name, config.FormatBytes(uint64(s.Lag)), s.State),
				"wait; if it grows, its disk or the network is too slow: pgha doctor explain replication"))
		}
	}
	return combine(vs...)
}

func decideSlots(o *Observation, f *Facts) verdict {
	var free uint64
	limit := int64(maxRetainedWAL)
	for _, d := range f.Disks {
		if strings.Contains(d.What, servicePostgres) {
			free, limit = d.Free, min(limit, int64(d.Size/100*maxRetainedPercent)) // lower on a small disk
		}
	}
	var vs []verdict
	for _, s := range f.Postgres.Slots {
		lost := api.LostSlot(f.Node, s.Name)
		drop := fmt.Sprintf("bring back who reads from it, or drop it: pgha psql --node %s -c \"SELECT pg_drop_replication_slot('%s')\"", f.Node, s.Name)
		if slices.ContainsFunc(o.dataNodes(), func(m cluster.Member) bool { return patroni.SlotName(m.Name) == s.Name }) {
			drop = "bring that node back; if it is gone for good: pgha member remove"
			lost.Remedy = drop
		}
		retained := config.FormatBytes(uint64(max(0, s.Retained)))
		switch {
		case s.Lost:
			vs = append(vs, render(lost))
		case s.Active, s.Logical && f.Postgres.Recovery: // a replica's copy of a logical slot has no consumer
		case s.Retained > limit && free > 0 && uint64(s.Retained) > free:
			vs = append(vs, critical(fmt.Sprintf("nobody reads from slot %s, which keeps %s of WAL; the disk has %s left",
				s.Name, retained, config.FormatBytes(free)), drop))
		case s.Retained > limit:
			vs = append(vs, warn(fmt.Sprintf("nobody reads from slot %s, which keeps %s of WAL", s.Name, retained), drop))
		}
	}
	return combine(vs...)
}

// decideArchiving checks WAL archiving; managed is true if pgha's backups do the archiving. Replicas are skipped: they do not
// archive, and their statistics date from their time as primary.
func decideArchiving(p Postgres, managed bool) verdict {
	if p.Recovery || !p.ArchiveOn || !p.ArchiveFailing {
		return verdict{}
	}
	v := warn(fmt.Sprintf("WAL cannot be archived, the last went well %s ago: %s fails", formatDuration(p.ArchiveSilent), p.Archive),
		"pgha logs postgres").onNode()
	if managed {
		v = warn(fmt.Sprintf("WAL does not reach the store of the backups, the last did %s ago", formatDuration(p.ArchiveSilent)),
			"pgha logs postgres").onNode()
	}
	if p.ArchiveSilent > maxArchiveDelay {
		v.severity = Critical
	}
	return v
}

func decideConnections(used, limit int) verdict {
	if limit <= 0 {
		return verdict{severity: Unknown, message: "PostgreSQL does not say how many connections it allows"}
	}
	return render(api.ConnectionUsage(used, limit, api.ConnectionsWarning)...)
}

func decideHBA(o *Observation, f *Facts) verdict {
	var vs []verdict
	if len(f.Settings.HBAErrors) > 0 {
		vs = append(vs, critical("pg_hba.conf has errors, and PostgreSQL goes on with what it had: "+joinTruncated(f.Settings.HBAErrors),
			"pgha config get hba"))
	}
	rejectedNodes := map[string][]string{} // by reason
	remedy := "see your own lines, and take out the wrong one: pgha config get hba"
	for _, m := range o.dataNodes() {
		// Sessions come from the nodes' own HAProxy.
		if line, rejected := findRejectingLine(f.Postgres.HBA, m.Addr); rejected {
			reason := "no line lets them in"
			if line.Line > 0 {
				reason = fmt.Sprintf("line %d rejects them", line.Line)
			}
			if rule := line.configRule(); rule != "" {
				remedy = "pgha config set 'hba-=" + rule + "'"
			}
			rejectedNodes[reason] = append(rejectedNodes[reason], m.Name)
		}
	}
	for _, reason := range slices.Sorted(maps.Keys(rejectedNodes)) {
		vs = append(vs, critical(fmt.Sprintf("pg_hba.conf refuses all clients that come through %s: %s",
			joinNames(rejectedNodes[reason]), reason), remedy))
	}
	if !f.Settings.HBALoaded && len(vs) == 0 {
		vs = append(vs, warn("pg_hba.conf is not what the settings ask for: it was changed by hand, or is not loaded", "pgha reload "+f.Node))
	}
	return combine(vs...)
}

// findRejectingLine reports whether an ordinary password login from the address is rejected, and by which line (number 0 if no
// line matches). Lines for specific users or databases are ignored.
func findRejectingLine(lines []HBALine, from netip.Addr) (line HBALine, rejected bool) {
	for _, l := range lines {
		if l.Type != "hostssl" && l.Type != "host" || !slices.Contains(l.Databases, "all") ||
			!slices.Contains(l.Users, "all") || !l.matchesAddr(from) {
			continue
		}
		return l, l.Method == "reject"
	}
	return HBALine{}, true
}

// configRule returns a reject line in the syntax of pgha config, or "" if it cannot have been set there.
func (l HBALine) configRule() string {
	if l.Type != "hostssl" || l.Method != "reject" {
		return ""
	}
	address := l.Address
	if ip, err := netip.ParseAddr(l.Mask); err == nil {
		ones, _ := net.IPMask(ip.AsSlice()).Size()
		address = fmt.Sprintf("%s/%d", l.Address, ones)
	}
	return strings.Join([]string{l.Type, strings.Join(l.Databases, ","), strings.Join(l.Users, ","), address, l.Method}, " ")
}

func (l HBALine) matchesAddr(a netip.Addr) bool {
	switch l.Address {
	case "all":
		return true
	case "samehost", "samenet":
		return false // cannot be resolved here
	}
	net, err := netip.ParseAddr(l.Address)
	mask, errMask := netip.ParseAddr(l.Mask)
	if err != nil || errMask != nil || net.BitLen() != a.BitLen() || mask.BitLen() != a.BitLen() {
		return false // a host name, or another address family
	}
	n, m, b := net.AsSlice(), mask.AsSlice(), a.AsSlice()
	for i := range b {
		if b[i]&m[i] != n[i]&m[i] {
			return false
		}
	}
	return true
}

// decidePasswords reports users that cannot log in, or whose stored md5 hash is enough to log in.
func decidePasswords(_ *Observation, f *Facts) verdict {
	if f.Postgres.Recovery {
		return verdict{}
	}
	md5Allowed := slices.ContainsFunc(f.Postgres.HBA, func(l HBALine) bool { return l.Method == "md5" })
	var lockedOut, weak []string
	for _, user := range f.Postgres.OldPasswords {
		if md5Allowed && strings.HasSuffix(user, "(md5)") {
			weak = append(weak, user)
		} else {
			lockedOut = append(lockedOut, user)
		}
	}
	switch {
	case len(lockedOut) > 0:
		return warn("users cannot log in: "+joinTruncated(lockedOut), "pgha user passwd NAME, for each")
	case len(weak) > 0:
		return warn("users log in with passwords that are stored as md5: "+joinTruncated(weak),
			"pgha user passwd NAME, for each; then pgha config set md5=off")
	case md5Allowed:
		return warn("md5 passwords are let in, and no user has one", "pgha config set md5=off")
	}
	return verdict{}
}
