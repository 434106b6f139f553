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

// What counts as much, as old or as near.
const (
	lagMuch        = 256 << 20 // bytes
	retainedMuch   = 1 << 30   // bytes
	retainedPart   = 15        // percent of the disk
	transactionOld = time.Hour
	archiveLate    = time.Hour
)

var postgresChecks = []Check{
	{
		ID: checkPostgres, Group: "PostgreSQL", Looks: "that PostgreSQL runs", needs: []string{srcPgha}, data: true, after: []string{checkPorts, checkChildren, "quorum", "starting"},
		Why:  "A data node without a running PostgreSQL holds no copy that could take over.",
		Mend: "Patroni starts it again and again; pgha logs patroni and pgha logs postgres on that node say what keeps it.",
		node: func(_ *Observation, f *Facts) verdict { return decidePostgres(f.Pgha.Report) },
	},
	{
		ID: checkPorts, Group: "PostgreSQL", Looks: "that no other program has a port of the node", needs: []string{srcPgha}, data: true,
		Why:  "Who needs the port cannot start: clients are refused on this node, or it holds no copy that could take over.",
		Mend: "Stop that program, and keep it from starting at boot: systemctl status PID names its unit, systemctl disable --now UNIT ends it. pgha tries again by itself.",
		node: func(o *Observation, f *Facts) verdict { return fromReport(api.CodePortTaken)(o, f).on() },
	},
	{
		ID: checkChildren, Group: "PostgreSQL", Looks: "that Patroni and HAProxy run", needs: []string{srcPgha}, data: true, after: []string{checkPorts},
		Why:  "Patroni runs PostgreSQL, and HAProxy lets clients in.",
		Mend: "pgha starts them again; the log of the part says why it ends: pgha logs patroni, pgha logs haproxy.",
		node: func(_ *Observation, f *Facts) verdict { return decideChildren(f.Pgha.Report.Children) },
	},
	{
		ID: "replication", Group: "PostgreSQL", Looks: "that every replica streams and keeps up", needs: []string{srcPostgres}, data: true,
		after: []string{checkMembers, checkPostgres, checkChildren, checkNetwork, "timelines"},
		Why:   "A replica that is behind loses commits when it takes over, or may not take over.",
		Mend:  "pgha logs postgres on the replica says why it does not stream. If the WAL that it needs is gone, make a new copy: pgha reinit NODE.",
		node:  decideReplication,
	},
	{
		ID: "slots", Group: "PostgreSQL", Looks: "replication slots that keep WAL", needs: []string{srcPostgres}, data: true, after: []string{checkMembers},
		Why:  "WAL is kept for a slot that nobody reads from, until the disk is full or the slot is given up.",
		Mend: "Bring back who reads from it, or drop it: SELECT pg_drop_replication_slot('NAME') in pgha psql.",
		node: decideSlots,
	},
	{
		ID: "archiving", Group: "PostgreSQL", Looks: "that WAL is archived where that is set up", needs: []string{srcPostgres}, data: true, after: []string{checkStore},
		Why:  "WAL that cannot be archived stays on the disk until that is full, and backups have a gap.",
		Mend: "pgha logs postgres shows what the archive command says. It works again without a restart.",
		node: func(o *Observation, f *Facts) verdict { return decideArchiving(f.Postgres, o.backups() != nil) },
	},
	{
		ID: "connections", Group: "PostgreSQL", Looks: "free connections", needs: []string{srcPostgres}, data: true,
		Why:  "When they are used up, clients are refused.",
		Mend: "Find who holds them: SELECT usename, state, count(*) FROM pg_stat_activity GROUP BY 1, 2 in pgha psql. Pool them in the application, or allow more: pgha config set --restart postgresql.max_connections=N.",
		node: func(_ *Observation, f *Facts) verdict {
			return decideConnections(f.Postgres.Connections, f.Postgres.MaxConnections)
		},
	},
	{
		ID: "long-transactions", Group: "PostgreSQL", Looks: "transactions that are open for long", needs: []string{srcPostgres}, data: true,
		Why:  "Nothing that was deleted since then can be cleaned up: tables grow and queries become slow.",
		Mend: "Ask whose it is, then end it: SELECT pg_terminate_backend(PID) in pgha psql.",
		node: func(_ *Observation, f *Facts) verdict {
			t := f.Postgres.Oldest
			if t.Age < transactionOld {
				return verdict{}
			}
			return warn(fmt.Sprintf("a transaction is open for %s: %s", short(t.Age), t.Who), fmt.Sprintf("pgha psql --node %s -c 'SELECT pg_terminate_backend(%d)'", f.Node, t.PID))
		},
	},
	{
		ID: "prepared-transactions", Group: "PostgreSQL", Looks: "prepared transactions that nobody ends", needs: []string{srcPostgres}, data: true,
		Why:  "They hold their locks and keep tables from being cleaned up, over restarts too.",
		Mend: "The application's transaction manager should end it. If it is gone: ROLLBACK PREPARED 'NAME', in the transaction's database.",
		node: func(_ *Observation, f *Facts) verdict {
			t := f.Postgres.Prepared
			if t.Age < transactionOld {
				return verdict{}
			}
			return warn(fmt.Sprintf("a prepared transaction waits for %s: %s", short(t.Age), t.Who), "end it in its database: ROLLBACK PREPARED")
		},
	},
	{
		ID: "wraparound", Group: "PostgreSQL", Looks: "the distance to the wraparound of transaction numbers", needs: []string{srcPostgres}, data: true,
		Why:  "At 2 billion PostgreSQL takes no more writes until the database is vacuumed.",
		Mend: "Remove what holds VACUUM up (long transactions, prepared ones, slots), then run VACUUM (FREEZE) in the database that is named.",
		node: func(_ *Observation, f *Facts) verdict {
			return render(api.Wraparound(f.Postgres.XIDDatabase, "transaction or multixact", f.Postgres.XIDAge)...)
		},
	},
	{
		ID: "checksums", Group: "PostgreSQL", Looks: "pages whose checksum was wrong", needs: []string{srcPostgres}, data: true,
		Why: "The disk or the memory has changed data. The other node has its own copy.",
		Mend: "On a replica: pgha reinit NODE. On the primary: switch over first (pgha switchover), then make a new copy. Look for errors of the disk: journalctl -k. " +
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
		ID: "pg-hba", Group: "PostgreSQL", Looks: "that pg_hba.conf is as the settings ask, and lets clients in", needs: []string{srcSettings, srcPostgres}, data: true,
		Why:  "The first line that fits decides: one line too many shuts every client out.",
		Mend: "pgha config get hba shows your own lines, and pgha config diff the last change. A file that was changed by hand is written again: pgha reload.",
		node: decideHBA,
	},
	{
		ID: "passwords", Group: "PostgreSQL", Looks: "passwords that cannot be used", needs: []string{srcPostgres}, data: true,
		Why:  "A password that has expired lets nobody in. One that is stored as md5 does with md5=on alone, and whoever reads what is stored can log in with it.",
		Mend: "Set the password again: pgha user passwd NAME. Without md5 passwords, pgha config set md5=off.",
		node: decidePasswords,
	},
	{
		ID: "roles", Group: "PostgreSQL", Looks: "the roles that replication and pg_rewind log in as", needs: []string{srcPostgres}, data: true,
		Why:  "Without their rights a replica cannot follow, or not come back after a failover; with more, a stolen certificate is worth more.",
		Mend: "pgha puts them right by itself. If a finding stays, pgha logs says what keeps it.",
		node: func(_ *Observation, f *Facts) verdict {
			if f.Postgres.Recovery || len(f.Postgres.RoleDrift) == 0 {
				return verdict{}
			}
			return warn(some(f.Postgres.RoleDrift), "pgha logs").on()
		},
	},
	{
		ID: "settings", Group: "PostgreSQL", Looks: "that every node follows the settings", needs: []string{srcSettings}, data: true, after: []string{checkPostgres, checkChildren},
		Why:  "A node that does not follow behaves otherwise once it takes over.",
		Mend: "The finding says what keeps the node; pgha config diff shows the last change.",
		node: func(_ *Observation, f *Facts) verdict {
			if len(f.Settings.Problems) == 0 {
				return verdict{}
			}
			return warn("it does not follow the settings: "+some(f.Settings.Problems), "pgha config diff")
		},
	},
	{
		ID: "settings-restart", Group: "PostgreSQL", Looks: "settings that wait for a restart", needs: []string{srcSettings}, data: true,
		Why:  "They come into force at the next restart, perhaps in the middle of a failover.",
		Mend: "pgha restart --rolling --pending, when it suits: the primary switches over first.",
		node: func(_ *Observation, f *Facts) verdict {
			if len(f.Settings.Pending) == 0 {
				return verdict{}
			}
			return warn("PostgreSQL has to be restarted for "+some(f.Settings.Pending), "pgha restart --rolling --pending")
		},
	},
	{
		ID: "settings-foreign", Group: "PostgreSQL", Looks: "settings that were not made with pgha config", needs: []string{srcSettings}, data: true,
		Why:  "They are on one node alone, or are not in the history, and nobody expects them after a failover.",
		Mend: "Set them with pgha config set, and take them out where they are: ALTER SYSTEM RESET NAME.",
		node: func(_ *Observation, f *Facts) verdict {
			if len(f.Settings.Foreign) == 0 {
				return verdict{}
			}
			return note("settings were made past pgha config: "+some(f.Settings.Foreign), "pgha config show")
		},
	},
}

// some writes the first few of many.
func some(texts []string) string {
	const few = 3
	if len(texts) <= few {
		return strings.Join(texts, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(texts[:few], ", "), len(texts)-few)
}

func decidePostgres(r api.Report) verdict {
	switch {
	case r.Postgres.Role != "":
		return verdict{}
	case copying(r):
		return warn("it is being copied from the primary", "wait: pgha status shows when it is done")
	case r.Postgres.State == "starting":
		return warn("PostgreSQL is starting", "wait, or see what it does: pgha logs postgres").on()
	}
	return critical("PostgreSQL does not run: "+r.Postgres.State, "pgha logs patroni").on()
}

func copying(r api.Report) bool { return strings.Contains(r.Postgres.State, "creating replica") }

func decideChildren(children []api.ChildReport) verdict {
	var vs []verdict
	for _, c := range children {
		if c.State == "running" {
			continue
		}
		text := fmt.Sprintf("%s is %s", c.Name, c.State)
		if c.Reason != "" {
			text += ": " + c.Reason
		}
		vs = append(vs, critical(text, "pgha logs "+c.Name).on())
	}
	return all(vs...)
}

func decideReplication(o *Observation, f *Facts) verdict {
	if f.Postgres.Recovery {
		return verdict{} // its primary tells
	}
	var vs []verdict
	for _, m := range o.data() {
		if s, _ := o.status(m.Name); m.Name == f.Node || m.State == cluster.StateJoining || s.Postgres == "" && s.Reachable {
			continue // it joins, or its PostgreSQL is a finding of its own
		}
		i := slices.IndexFunc(f.Postgres.Standbys, func(s Standby) bool { return s.Name == m.Name })
		switch {
		case i < 0:
			vs = append(vs, critical(m.Name+" does not stream from the primary", "on "+m.Name+": pgha logs postgres"))
		case f.Postgres.Standbys[i].Lag > lagMuch:
			s := f.Postgres.Standbys[i]
			vs = append(vs, warn(fmt.Sprintf("%s is %s behind (%s)", m.Name, config.FormatBytes(uint64(s.Lag)), s.State), "wait; if it grows, its disk or the network is too slow: pgha doctor explain replication"))
		}
	}
	return all(vs...)
}

func decideSlots(o *Observation, f *Facts) verdict {
	var free uint64
	much := int64(retainedMuch)
	for _, d := range f.Disks {
		if strings.Contains(d.What, whatPostgres) {
			free, much = d.Free, min(much, int64(d.Size/100*retainedPart)) // on a small disk less is much
		}
	}
	var vs []verdict
	for _, s := range f.Postgres.Slots {
		lost := api.LostSlot(f.Node, s.Name)
		drop := fmt.Sprintf("bring back who reads from it, or drop it: pgha psql --node %s -c \"SELECT pg_drop_replication_slot('%s')\"", f.Node, s.Name)
		if slices.ContainsFunc(o.data(), func(m cluster.Member) bool { return patroni.SlotName(m.Name) == s.Name }) {
			drop = "bring that node back; if it is gone for good: pgha member remove"
			lost.Remedy = drop
		}
		kept := config.FormatBytes(uint64(max(0, s.Retained)))
		switch {
		case s.Lost:
			vs = append(vs, render(lost))
		case s.Active, s.Logical && f.Postgres.Recovery: // nobody reads from the copy of a primary's slot
		case s.Retained > much && free > 0 && uint64(s.Retained) > free:
			vs = append(vs, critical(fmt.Sprintf("nobody reads from slot %s, which keeps %s of WAL; the disk has %s left", s.Name, kept, config.FormatBytes(free)), drop))
		case s.Retained > much:
			vs = append(vs, warn(fmt.Sprintf("nobody reads from slot %s, which keeps %s of WAL", s.Name, kept), drop))
		}
	}
	return all(vs...)
}

// decideArchiving says whether WAL is archived. own says that pgha's backups do that. A
// replica archives nothing, and its numbers are of when it was the primary.
func decideArchiving(p Postgres, own bool) verdict {
	if p.Recovery || !p.ArchiveOn || !p.ArchiveFailing {
		return verdict{}
	}
	v := warn(fmt.Sprintf("WAL cannot be archived, the last went well %s ago: %s fails", short(p.ArchiveSilent), p.Archive), "pgha logs postgres").on()
	if own {
		v = warn(fmt.Sprintf("WAL does not reach the store of the backups, the last did %s ago", short(p.ArchiveSilent)), "pgha logs postgres").on()
	}
	if p.ArchiveSilent > archiveLate {
		v.severity = Critical
	}
	return v
}

func decideConnections(used, most int) verdict {
	if most <= 0 {
		return verdict{severity: CannotTell, found: "PostgreSQL does not say how many connections it allows"}
	}
	return render(api.ConnectionUsage(used, most, api.ConnectionsWarning)...)
}

func decideHBA(o *Observation, f *Facts) verdict {
	var vs []verdict
	if len(f.Settings.HBAErrors) > 0 {
		vs = append(vs, critical("pg_hba.conf has errors, and PostgreSQL goes on with what it had: "+some(f.Settings.HBAErrors), "pgha config get hba"))
	}
	through := map[string][]string{} // by why: nodes whose clients are shut out
	do := "see your own lines, and take out the wrong one: pgha config get hba"
	for _, m := range o.data() {
		// Sessions come from the nodes' own HAProxy.
		if line, out := shutOut(f.Postgres.HBA, m.Addr); out {
			why := "no line lets them in"
			if line.Line > 0 {
				why = fmt.Sprintf("line %d rejects them", line.Line)
			}
			if rule := line.rule(); rule != "" {
				do = "pgha config set 'hba-=" + rule + "'"
			}
			through[why] = append(through[why], m.Name)
		}
	}
	for _, why := range slices.Sorted(maps.Keys(through)) {
		vs = append(vs, critical(fmt.Sprintf("pg_hba.conf refuses all clients that come through %s: %s", list(through[why]), why), do))
	}
	if !f.Settings.HBALoaded && len(vs) == 0 {
		vs = append(vs, warn("pg_hba.conf is not what the settings ask for: it was changed by hand, or is not loaded", "pgha reload "+f.Node))
	}
	return all(vs...)
}

// shutOut tells whether an ordinary user with a password cannot log in from an
// address, and by which line; its number is 0 for none. Lines for single users or databases are
// not meant for everybody and are passed over.
func shutOut(lines []HBALine, from netip.Addr) (line HBALine, out bool) {
	for _, l := range lines {
		if l.Type != "hostssl" && l.Type != "host" || !slices.Contains(l.Databases, "all") || !slices.Contains(l.Users, "all") || !l.fits(from) {
			continue
		}
		return l, l.Method == "reject"
	}
	return HBALine{}, true
}

// rule is the line as an operator has given it to pgha config; "" if none can have.
func (l HBALine) rule() string {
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

func (l HBALine) fits(a netip.Addr) bool {
	switch l.Address {
	case "all":
		return true
	case "samehost", "samenet":
		return false // which addresses these are is not known here
	}
	net, err := netip.ParseAddr(l.Address)
	mask, errMask := netip.ParseAddr(l.Mask)
	if err != nil || errMask != nil || net.BitLen() != a.BitLen() || mask.BitLen() != a.BitLen() {
		return false // a host name, or the other family
	}
	n, m, b := net.AsSlice(), mask.AsSlice(), a.AsSlice()
	for i := range b {
		if b[i]&m[i] != n[i]&m[i] {
			return false
		}
	}
	return true
}

// decidePasswords tells who cannot log in, or can with what is stored.
func decidePasswords(_ *Observation, f *Facts) verdict {
	if f.Postgres.Recovery {
		return verdict{}
	}
	letIn := slices.ContainsFunc(f.Postgres.HBA, func(l HBALine) bool { return l.Method == "md5" })
	var out, weak []string
	for _, user := range f.Postgres.OldPasswords {
		if letIn && strings.HasSuffix(user, "(md5)") {
			weak = append(weak, user)
		} else {
			out = append(out, user)
		}
	}
	switch {
	case len(out) > 0:
		return warn("users cannot log in: "+some(out), "pgha user passwd NAME, for each")
	case len(weak) > 0:
		return warn("users log in with passwords that are stored as md5: "+some(weak), "pgha user passwd NAME, for each; then pgha config set md5=off")
	case letIn:
		return warn("md5 passwords are let in, and no user has one", "pgha config set md5=off")
	}
	return verdict{}
}
