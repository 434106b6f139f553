package doctor

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/pg/activity"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
	"pgha/internal/pg/sqladmin"
)

const damageRemedy = "pgha recover data repairs the data from an intact node. Check for disk errors: journalctl -k. " +
	"After a repair by other means: pgha doctor --data."

// Only a condition makes these measurements a problem. Without one, doctor mentions them in a note from these values on.
const (
	notableWAL         = 1 << 30 // bytes
	notableTransaction = time.Hour
	notableLockWait    = 30 * time.Second
)

var postgresChecks = []Check{
	{
		ID: checkPostgres, Group: "PostgreSQL", Subject: "that PostgreSQL runs", needs: []string{srcPgha},
		dataOnly: true, causes: []string{checkLosses, checkPorts, checkProcesses, "quorum", "starting"},
		Impact: "A data node cannot be promoted while its PostgreSQL is down.",
		Remedy: "Patroni keeps trying to start PostgreSQL; pgha logs patroni and pgha logs postgres on that node show why it fails.",
		node:   decidePostgres,
	},
	{
		ID: checkPorts, Group: "PostgreSQL", Subject: "that no other process uses the node's ports",
		needs: []string{srcPgha}, dataOnly: true,
		Impact: "The service that needs the port cannot start: the node refuses clients or cannot be promoted.",
		Remedy: "Stop and disable that process: systemctl status PID shows its unit, and systemctl disable --now UNIT stops it. " +
			"pgha retries automatically.",
		node: func(o *Observation, f *Facts) verdict { return fromReport(api.CodePortTaken)(o, f).onNode() },
	},
	{
		ID: checkProcesses, Group: "PostgreSQL", Subject: "that Patroni and HAProxy run",
		needs: []string{srcPgha}, dataOnly: true, causes: []string{checkLosses, checkPorts},
		Impact: "Patroni manages PostgreSQL, and HAProxy accepts client connections.",
		Remedy: "pgha restarts them; the log of each shows why it exits: pgha logs patroni, pgha logs haproxy.",
		node:   func(_ *Observation, f *Facts) verdict { return decideProcesses(f.Pgha.Report.Children) },
	},
	{
		ID: "replication", Group: "PostgreSQL", Subject: "that every replica streams and keeps up",
		causes: []string{checkMembers, checkPostgres, checkProcesses, checkNetwork, "timelines", "data"},
		Impact: "A lagging replica loses commits when it is promoted, or is not eligible for promotion.",
		Remedy: "pgha logs postgres on the replica shows why it does not stream. If the WAL that it needs was deleted, rebuild it: " +
			"pgha reinit NODE.",
		cluster: fromStatus(api.CodeReplicaNotStreaming, api.CodeSiteLagging, api.CodeReplicaLagging),
	},
	{
		ID: "slots", Group: "PostgreSQL", Subject: "replication slots that retain WAL",
		needs: []string{srcPostgres}, dataOnly: true, causes: []string{checkMembers},
		Impact: "An inactive slot retains WAL until the disk is full or the slot is invalidated.",
		Remedy: "Restart the slot's consumer, or drop the slot: SELECT pg_drop_replication_slot('NAME') in pgha psql.",
		node:   decideSlots,
	},
	{
		ID: "archiving", Group: "PostgreSQL", Subject: "that WAL archiving works, if enabled",
		needs: []string{srcPostgres}, dataOnly: true, causes: []string{checkRepository},
		Impact: "Unarchived WAL accumulates until the disk is full, and backups have a gap.",
		Remedy: "pgha logs postgres shows the archive command's error. Archiving resumes without a restart.",
		node:   decideArchiving,
	},
	{
		ID: "connections", Group: "PostgreSQL", Subject: "free connections", needs: []string{srcPgha}, dataOnly: true,
		causes: []string{checkApplication},
		Impact: "When all connections are in use, new clients are refused.",
		Remedy: "List the connections: SELECT usename, state, count(*) FROM pg_stat_activity GROUP BY 1, 2 in pgha psql. " +
			"Pool them in the application, or allow more: pgha config set --restart postgresql.max_connections=N.",
		node: func(o *Observation, f *Facts) verdict {
			return render(o.conditionsOf(f, api.CodeConnectionsExhausted, api.CodeConnectionsHigh)...)
		},
	},
	blockerCheck,
	{
		ID: "long-transactions", Group: "PostgreSQL", Subject: "long transactions, and what else holds back vacuum",
		needs: []string{srcPostgres}, dataOnly: true, causes: []string{checkApplication},
		Impact: "VACUUM cannot remove rows deleted since the transaction began: tables bloat and queries slow down.",
		Remedy: "Check with the session's owner, because it may be a dump. pgha top --terminate PID says what is lost, and asks first.",
		node: func(o *Observation, f *Facts) verdict {
			t := f.Postgres.Oldest
			if held := vacuumHolders(o, f, false); len(held) > 0 || t.Age < notableTransaction {
				return render(held...)
			}
			return note(fmt.Sprintf("a transaction has been open for %s: %s", formatDuration(t.Age), t.Who),
				fmt.Sprintf("see what session %d does: pgha top --node %s", t.PID, f.Node))
		},
	},
	{
		ID: "prepared-transactions", Group: "PostgreSQL", Subject: "abandoned prepared transactions",
		needs: []string{srcPostgres}, dataOnly: true, causes: []string{checkApplication},
		Impact: "Prepared transactions hold their locks and hold back VACUUM, even across restarts.",
		Remedy: "The application's transaction manager should resolve the transaction. If the manager is gone: " +
			"ROLLBACK PREPARED 'NAME', in the transaction's database.",
		node: func(o *Observation, f *Facts) verdict {
			t := f.Postgres.Prepared
			if held := vacuumHolders(o, f, true); len(held) > 0 || t.Age < notableTransaction {
				return render(held...)
			}
			return note(fmt.Sprintf("a prepared transaction has been pending for %s: %s", formatDuration(t.Age), t.Who),
				"unless its transaction manager will commit it, discard its changes in its database: ROLLBACK PREPARED")
		},
	},
	{
		ID: "wraparound", Group: "PostgreSQL", Subject: "the distance to transaction ID wraparound",
		needs: []string{srcPostgres}, dataOnly: true,
		Impact: "At an age of 2 billion, PostgreSQL rejects writes until the database is vacuumed.",
		Remedy: "Clear anything that holds back VACUUM (long or prepared transactions, slots, temporary tables), " +
			"then run VACUUM (FREEZE) in the database shown. pgha help wraparound has the steps.",
		node: func(o *Observation, f *Facts) verdict {
			measured := api.Wraparound(f.Postgres.XIDDatabase, "transaction or multixact", f.Postgres.XIDAge)
			if len(measured) == 0 {
				return verdict{}
			}
			if explained := o.Status.Conditions.With(api.CodeWraparound); len(explained) > 0 { // the daemon knows the cause
				return render(explained[0])
			}
			measured[0].Remedy += "; if the age stays: pgha help wraparound"
			return render(measured...)
		},
	},
	{
		ID: "data", Group: "PostgreSQL", Subject: "that no node is known to have lost pages or commits",
		Impact:  "Queries fail or miss rows on the node that has lost data. It can still be the primary.",
		Remedy:  damageRemedy + " If the primary has lost commits: pgha help kept-data.",
		cluster: fromStatus(api.CodeDataDamaged, api.CodeCommitsLost),
	},
	{
		ID: "checksums", Group: "PostgreSQL", Subject: "page checksum failures", needs: []string{srcPostgres}, dataOnly: true,
		Impact: "The disk or memory has corrupted data. Queries that read those pages fail.",
		Remedy: damageRemedy,
		node: func(o *Observation, f *Facts) verdict {
			failures := f.Postgres.Checksums
			isRepaired := func(m api.MemberStatus) bool { return m.Name == f.Node && m.Data.HasRepaired(failures) }
			if slices.ContainsFunc(o.Status.Members, isRepaired) {
				failures = 0
			}
			v := render(api.ChecksumFailures(failures)...)
			v.command = api.RepairCommand
			return v
		},
	},
	{
		ID: "pg-hba", Group: "PostgreSQL", Subject: "that pg_hba.conf matches the settings and admits clients",
		needs: []string{srcSettings, srcPostgres}, dataOnly: true,
		Impact: "The first matching line applies, so one wrong line can reject every client.",
		Remedy: "pgha config get hba shows your own lines, and pgha config diff the last change. " +
			"To overwrite manual edits of the file: pgha reload.",
		node: decideHBA,
	},
	{
		ID: "passwords", Group: "PostgreSQL", Subject: "passwords that cannot be used", needs: []string{srcPostgres}, dataOnly: true,
		Impact: "An expired password is rejected. An md5 password works only with md5=on, and its stored hash is enough to log in.",
		Remedy: "Lift an expiry with the command shown. Set an md5 password again: pgha user passwd NAME. " +
			"Without md5 passwords, pgha config set md5=off.",
		node: decidePasswords,
	},
	{
		ID: "roles", Group: "PostgreSQL", Subject: "the roles that pgha, replication and pg_rewind log in as",
		needs: []string{srcPgha}, dataOnly: true,
		Impact: "With missing privileges, a replica cannot stream or rejoin after a failover; " +
			"extra privileges make a stolen certificate more dangerous.",
		Remedy: "pgha repairs its roles automatically while it has a superuser's session. Otherwise run pgha doctor --fix on the primary, " +
			"which stops PostgreSQL for a few seconds.",
		node: func(o *Observation, f *Facts) verdict { return fromReport(api.CodeDatabaseRoles)(o, f).onNode() },
	},
	{
		ID: "settings", Group: "PostgreSQL", Subject: "that every node has applied the settings", needs: []string{srcSettings},
		dataOnly: true, causes: []string{checkPostgres, checkProcesses},
		Impact: "A node with different settings behaves differently after a failover.",
		Remedy: "The finding shows the cause; pgha config diff shows the last change.",
		node: func(_ *Observation, f *Facts) verdict {
			if len(f.Settings.Problems) == 0 {
				return verdict{}
			}
			return warn("the node has not applied the settings: "+joinTruncated(f.Settings.Problems), "pgha config diff")
		},
	},
	{
		ID: "settings-restart", Group: "PostgreSQL", Subject: "settings that are pending a restart",
		needs: []string{srcSettings}, dataOnly: true,
		Impact: "These settings take effect at the next restart, possibly during a failover.",
		Remedy: "Run pgha restart --rolling --pending at a convenient time: the primary switches over first.",
		node: func(_ *Observation, f *Facts) verdict {
			if len(f.Settings.Pending) == 0 {
				return verdict{}
			}
			return warn("PostgreSQL has to be restarted for "+joinTruncated(f.Settings.Pending), "pgha restart --rolling --pending")
		},
	},
	{
		ID: "log-language", Group: "PostgreSQL", Subject: "the language of PostgreSQL's log",
		needs: []string{srcSettings}, dataOnly: true,
		Impact: "In a log that is not in English, pgha finds no crashes, errors of the pooler or audit records.",
		Remedy: "Run pgha config set postgresql.lc_messages=C. Clients then get their errors in English too.",
		node: func(_ *Observation, f *Facts) verdict {
			problem := postgres.LogLanguageProblem(f.Settings.LogLanguage)
			if problem == "" {
				return verdict{}
			}
			return note(problem, "pgha config set postgresql.lc_messages=C")
		},
	},
	{
		ID: "settings-foreign", Group: "PostgreSQL", Subject: "settings changed outside pgha config",
		needs: []string{srcSettings}, dataOnly: true,
		Impact: "Such settings exist on one node only or are missing from the history, and cause surprises after a failover.",
		Remedy: "Set them with pgha config set, and remove the originals: ALTER SYSTEM RESET NAME.",
		node: func(_ *Observation, f *Facts) verdict {
			if len(f.Settings.Foreign) == 0 {
				return verdict{}
			}
			return note("settings were changed outside pgha config: "+joinTruncated(f.Settings.Foreign), "pgha config show")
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

func decidePostgres(o *Observation, f *Facts) verdict {
	v := render(o.conditionsOf(f, api.CodePostgresStopped)...)
	v.runOnNode = strings.HasPrefix(v.command, "pgha logs")
	return v
}

// vacuumHolders returns the node's findings about prepared transactions, or about all other holders.
func vacuumHolders(o *Observation, f *Facts, prepared bool) api.Conditions {
	isOther := func(c api.Condition) bool { return strings.HasPrefix(c.Subject, "prepared ") != prepared }
	return slices.DeleteFunc(o.conditionsOf(f, api.CodeVacuumHeldBack), isOther)
}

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

func decideSlots(o *Observation, f *Facts) verdict {
	var diskSize uint64
	for _, d := range f.Disks {
		if strings.Contains(d.What, servicePostgres) {
			diskSize = d.Size
		}
	}
	var vs []verdict
	for _, s := range f.Postgres.Slots {
		lost := api.LostSlot(f.Node, s.Name)
		drop := fmt.Sprintf("bring back the slot's consumer, or drop the slot, after which the consumer needs a new copy: "+
			"pgha psql --node %s -c \"SELECT pg_drop_replication_slot('%s')\"", f.Node, s.Name)
		if slices.ContainsFunc(o.dataNodes(), func(m cluster.Member) bool { return patroni.SlotName(m.Name) == s.Name }) {
			drop = "bring that node back; if it is gone for good: pgha member remove"
			lost.Remedy = drop
		}
		retained := uint64(max(0, s.Retained))
		text := fmt.Sprintf("inactive slot %s retains %s of WAL", s.Name, config.FormatBytes(retained))
		switch {
		case s.Lost:
			vs = append(vs, render(lost))
		case s.Active, s.Logical && f.Postgres.Recovery: // a replica's copy of a logical slot has no consumer
		case api.RetainsMuchWAL(retained, diskSize):
			vs = append(vs, warn(text, drop))
		case retained > notableWAL:
			vs = append(vs, note(text, drop))
		}
	}
	return combine(vs...)
}

// decideArchiving skips replicas: they do not archive, and their statistics date from their time as primary.
func decideArchiving(o *Observation, f *Facts) verdict {
	p, late := f.Postgres, fromStatus(api.CodeArchivingLate, api.CodeArchivingFillsDisk)(o)
	lastSuccess := " (the last success was " + formatDuration(p.ArchiveSilent) + " ago)"
	switch {
	case p.Recovery:
		return verdict{}
	case late.severity != OK, !p.ArchiveOn, !p.ArchiveFailing:
		return late.onNode()
	case o.backups() != nil:
		return note("WAL cannot be archived to the backup repository"+lastSuccess, "pgha logs postgres").onNode()
	}
	return warn("WAL cannot be archived"+lastSuccess+": "+p.Archive+" fails", "pgha logs postgres").onNode()
}

func decideHBA(o *Observation, f *Facts) verdict {
	var vs []verdict
	if len(f.Settings.HBAErrors) > 0 {
		vs = append(vs, critical("pg_hba.conf has errors, so PostgreSQL keeps the previous rules: "+joinTruncated(f.Settings.HBAErrors),
			"pgha config get hba"))
	}
	rejectedNodes := map[string][]string{} // by reason
	remedy := "review your own lines and remove the wrong one: pgha config get hba"
	for _, m := range o.dataNodes() {
		// Sessions come from the nodes' own HAProxy.
		if line, rejected := findRejectingLine(f.Postgres.HBA, m.Addr); rejected {
			reason := "no line admits them"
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
			api.AndList(rejectedNodes[reason]), reason), remedy))
	}
	if !f.Settings.HBALoaded && len(vs) == 0 {
		vs = append(vs, warn("pg_hba.conf does not match the settings: it was changed by hand, or is not loaded", "pgha reload "+f.Node))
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
	var expired, lockedOut, weak []string
	for _, user := range f.Postgres.OldPasswords {
		name, isExpired := strings.CutSuffix(user, " (expired)")
		switch {
		case isExpired:
			expired = append(expired, name)
		case md5Allowed:
			weak = append(weak, user)
		default:
			lockedOut = append(lockedOut, user)
		}
	}
	switch {
	case len(expired) > 0: // a new password would not help, and would lock the application out
		extend := "ALTER ROLE " + pgx.Identifier{expired[0]}.Sanitize() + " VALID UNTIL 'infinity'"
		return warn("users cannot log in, because their passwords have expired: "+joinTruncated(expired),
			"unless the account was closed on purpose: "+sqladmin.PsqlCommand("postgres", extend))
	case len(lockedOut) > 0:
		return warn("users cannot log in: "+joinTruncated(lockedOut), "pgha user passwd NAME, for each")
	case len(weak) > 0:
		return warn("users log in with passwords that are stored as md5: "+joinTruncated(weak),
			"pgha user passwd NAME, for each; then pgha config set md5=off")
	case md5Allowed:
		return warn("md5 passwords are allowed, but no user has one", "pgha config set md5=off")
	}
	return verdict{}
}

var durabilityChecks = []Check{
	{
		ID: "data-settings", Group: "PostgreSQL", Subject: "settings that endanger acknowledged commits or interfere with pgha",
		needs: []string{srcPgha}, dataOnly: true, causes: []string{checkPostgres},
		Impact: "The next failure can lose commits or corrupt data although replication works, or a pgha feature stops working.",
		Remedy: "Run the command shown: it resets the value where it was set. " +
			"A role that can afford to lose its last commits may keep its setting, but the cluster stays DEGRADED.",
		node: decideDataSettings,
	},
}

func decideDataSettings(_ *Observation, f *Facts) verdict {
	e := f.Pgha.Report.Postgres.Evidence
	if e == nil {
		return verdict{}
	}
	var vs []verdict
	for _, c := range e.UnsafeSettings() {
		v := render(c)
		if len(e.Dangers) > 1 { // each setting has its own remedy
			v.message += " (" + c.Remedy + ")"
			v.command = "run the command shown after each setting"
		}
		vs = append(vs, v)
	}
	if len(vs) > 0 {
		return combine(vs...)
	}
	var reverted []string
	for _, t := range e.TakenBack {
		reverted = append(reverted, t.String())
	}
	if len(reverted) == 0 {
		return verdict{}
	}
	return note(strings.Join(reverted, "; "), "pgha events")
}

// Blocker is the cause of the longest lock wait. It has no query text, because the witness and the web page can read the facts.
type Blocker struct {
	Session string        `json:"session"`
	Waiters int           `json:"waiters"`
	Wait    time.Duration `json:"wait"`
}

var blockerCheck = Check{
	ID: "lock-waits", Group: "PostgreSQL", Subject: "long waits for locks", needs: []string{srcPostgres}, dataOnly: true,
	causes: []string{checkApplication},
	Impact: "The waiting sessions make no progress and occupy connection slots until the blocker releases its locks.",
	Remedy: "Find the blocker's query with pgha top, on a data node. To end the session: pgha top --terminate PID.",
	node: func(o *Observation, f *Facts) verdict {
		b := f.Postgres.Blocker
		if queues := o.conditionsOf(f, api.CodeLockQueue); len(queues) > 0 || b.Wait < notableLockWait {
			return render(queues...)
		}
		return note(fmt.Sprintf("%s blocks other sessions: %d waiting, for up to %s", b.Session, b.Waiters, formatDuration(b.Wait)),
			"pgha top --node "+f.Node)
	},
}

func queryBlocker(ctx context.Context, c *pgx.Conn, p *Postgres) error {
	all, err := activity.Sessions(ctx, c)
	for _, s := range all {
		if wait := time.Duration(s.BlocksSeconds * float64(time.Second)); wait > p.Blocker.Wait {
			p.Blocker = Blocker{s.String(), s.Blocks, wait}
		}
	}
	return err
}

// dependencyChecks verify that every data node, primary or replica, has the dependencies of all databases.
var dependencyChecks = []Check{
	{
		ID: "locales", Group: "PostgreSQL", Subject: "that each data node has the locales of all databases",
		needs: []string{srcPgha}, dataOnly: true,
		Impact: "A database cannot be opened on a host that lacks its locale, so it would be unavailable after a failover.",
		Remedy: "Generate the locale on that host with the command in the finding. PostgreSQL reads the locales at startup: " +
			"pgha restart NODE.",
		node: missingDependencies(postgres.DependencyLocale, postgres.DependencyCollation),
	},
	{
		ID: "extensions", Group: "PostgreSQL", Subject: "that each data node has the libraries, extensions and dictionaries that databases use",
		needs: []string{srcPgha}, dataOnly: true,
		Impact: "Functions fail without their library, text search fails without its dictionary, " +
			"and a missing preloaded library prevents all sessions.",
		Remedy: "Install the same packages on all data nodes. The finding names the missing package, as installed on the other host.",
		node: missingDependencies(postgres.DependencyLibrary, postgres.DependencySessionPreload,
			postgres.DependencySharedPreload, postgres.DependencyExtension, postgres.DependencyDictionary),
	},
	{
		ID: "collations", Group: "PostgreSQL", Subject: "that collation versions match those that the indexes were built with",
		needs: []string{srcPgha}, dataOnly: true,
		Impact: "Another OS release may sort text differently: indexes then miss rows, and unique indexes accept duplicates.",
		Remedy: "pgha collation shows the details; pgha collation reindex rebuilds the indexes online. To verify an index: " +
			"CREATE EXTENSION amcheck; SELECT bt_index_check('INDEX', true) in pgha psql.",
		node: missingDependencies(postgres.DependencyCollationVersion),
	},
	{
		ID: "openable", Group: "PostgreSQL", Subject: "that each data node can open every database",
		needs: []string{srcPgha}, dataOnly: true,
		Impact: "A database that a node cannot open is unavailable after a failover to that node.",
		Remedy: "pgha logs postgres on that node shows the details. A replica can be rebuilt: pgha reinit NODE.",
		node:   missingDependencies(postgres.DependencyAccess, postgres.DependencyTablespace),
	},
}

// missingDependencies returns a node check for dependencies of these kinds.
func missingDependencies(kinds ...postgres.DependencyKind) func(*Observation, *Facts) verdict {
	return func(_ *Observation, f *Facts) verdict {
		var vs []verdict
		for _, l := range f.Pgha.Report.Lacks {
			if slices.Contains(kinds, l.Kind) {
				vs = append(vs, render(l.Condition()).onNode())
			}
		}
		return combine(vs...)
	}
}
