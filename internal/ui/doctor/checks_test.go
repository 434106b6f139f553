package doctor

import (
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/gate/heartbeat"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/supervisor/confine"
)

// checkCase is a change to a healthy cluster and the expected finding.
type checkCase struct {
	id       string
	name     string
	change   func(o *Observation, n1, n2 *Facts)
	severity Severity // OK expects no finding
	message  string   // substring of the message
	command  string   // substring of the command
}

var checkCases = slices.Concat(clusterCases, postgresCases, statusCases, backupCases, dependencyCases, durabilityCases,
	networkCases, certificateCases, hostCases, systemCases, adviceCases, conditionCases())

// TestCheckFindings also requires a case with a finding for every check.
func TestCheckFindings(t *testing.T) {
	tested := map[string]bool{}
	for _, r := range checkCases {
		tested[r.id] = tested[r.id] || r.severity != OK
		o := healthyCluster()
		r.change(o, o.Nodes["n1"], o.Nodes["n2"])
		report := Evaluate(o)
		var found []Finding
		for _, f := range report.Findings {
			if f.ID == r.id {
				found = append(found, f)
			}
		}
		switch {
		case r.severity == OK && len(found) > 0:
			t.Errorf("%s: %s: a false alarm: %+v", r.id, r.name, found)
		case r.severity == OK:
		case len(found) != 1:
			t.Errorf("%s: %s: %d findings, want one: %+v", r.id, r.name, len(found), report.Findings)
		case found[0].Severity != r.severity || !strings.Contains(found[0].Found, r.message) ||
			!strings.Contains(found[0].Command, r.command):
			t.Errorf("%s: %s: %s %q -> %q, want %s %q -> %q",
				r.id, r.name, found[0].Severity, found[0].Found, found[0].Command, r.severity, r.message, r.command)
		case found[0].Why == "" || found[0].Severity != Unknown && found[0].Command == "":
			t.Errorf("%s: %s: does not say why it matters or what to do: %+v", r.id, r.name, found[0])
		}
	}
	for _, c := range Checks() {
		if !tested[c.ID] && c.ID != checkUnread {
			t.Errorf("%s: no row shows that it finds anything", c.ID)
		}
	}
}

func setHeartbeatGap(f *Facts, d time.Duration) {
	f.Pgha.Report.Contact = &api.Contact{Gaps: []heartbeat.Gap{{At: f.At.Add(-time.Hour), For: d}}}
}

var clusterCases = []checkCase{
	{checkDaemon, "stopped", func(o *Observation, _, _ *Facts) { o.Down = decideDaemonFailure(stoppedUnit()) },
		Critical, "its unit was stopped", "systemctl start pgha"},
	{checkDaemon, "hangs", func(o *Observation, _, _ *Facts) { o.Down = decideDaemonFailure(downFacts{hangs: true}) },
		Critical, "does not answer", "pgha logs"},
	{checkMembers, "host down", func(o *Observation, _, _ *Facts) { o.makeUnreachable("n2", false) },
		Critical, "n2 is unreachable", "start the host n2"},
	{checkMembers, "pgha down", func(o *Observation, _, _ *Facts) { o.makeUnreachable("n2", true) }, Critical,
		"pgha on n2 does not answer, but its host is up", "on n2: pgha status"},
	{checkMembers, "pgha down on a witness, which has no other ports", func(o *Observation, n1, _ *Facts) {
		o.makeUnreachable("w", false)
		for i := range n1.Reached {
			n1.Reached[i].Refused = n1.Reached[i].Member == "w"
		}
	}, Critical, "pgha on w does not answer, but its host is up", "on w: pgha status"},
	{checkMembers, "nobody could try", func(o *Observation, _, _ *Facts) {
		o.makeUnreachable("n2", false)
		for _, f := range o.Nodes {
			f.Reached = nil
		}
	}, Critical, "n2 does not answer", "check that the host is up"},
	{checkMembers, "older version", func(o *Observation, _, _ *Facts) {
		delete(o.Nodes, "n2")
		o.NodeErrors["n2"] = "answered 404 Not Found"
	}, Unknown, "404", "pgha upgrade"},
	{checkMembers, "joining", func(o *Observation, _, _ *Facts) {
		o.makeUnreachable("w", false)
		o.Members[2].State = cluster.StateJoining
	}, Warning, "has not finished joining", "pgha member remove w"},
	{checkPrimary, "none", func(o *Observation, _, _ *Facts) {
		o.Status.Leader, o.Status.Health, o.Status.Verdict, o.Status.ToDo = "", api.NoLeader, "there is no primary", []string{"wait"}
	}, Critical, "no primary", "wait"},
	{checkPrimary, "unknown", func(o *Observation, _, _ *Facts) { o.Status.Health, o.Status.Verdict = api.Unknown, "cannot read" },
		Unknown, "cannot read", ""},
	{"quorum", "no spare", func(o *Observation, _, _ *Facts) { o.makeUnreachable("w", false) }, Critical,
		"2 of 3 votes are present: the loss of one more", "start the host w"},
	{"quorum", "a voter's etcd is refused", func(o *Observation, _, _ *Facts) { o.Status.Members[2].EtcdAway = api.EtcdStopped }, Critical,
		"2 of 3 votes are present: the loss of one more", "pgha status"},
	{"quorum", "lost", func(o *Observation, _, _ *Facts) { o.makeUnreachable("w", false); o.makeUnreachable("n2", false) },
		Critical, "no quorum", "start the host w; start the host n2"},
	{"quorum", "unknown", func(o *Observation, _, _ *Facts) { o.Status.Members = nil }, Unknown, "not known", ""},
	{"quorum", "one node", func(o *Observation, _, _ *Facts) { o.Members, o.Status.Members = o.Members[:1], o.Status.Members[:1] },
		OK, "", ""},
	{checkSize, "unknown", func(o *Observation, _, _ *Facts) { o.Members = nil }, Unknown, "not known", ""},
	{"etcd-members", "missing", func(o *Observation, _, _ *Facts) {
		for _, f := range o.Nodes {
			f.Pgha.Etcd.Members = f.Pgha.Etcd.Members[:2]
		}
	}, Critical, "w is a node of this cluster, but not a member of etcd", "pgha member remove w"},
	{"etcd-members", "unknown", func(o *Observation, _, _ *Facts) {
		for _, f := range o.Nodes {
			f.Pgha.Etcd = api.EtcdStatus{}
		}
	}, Unknown, "etcd's members", ""},
	{"patroni-members", "missing", func(o *Observation, _, _ *Facts) {
		for _, f := range o.Nodes {
			f.Pgha.Patroni = []string{"n1"}
		}
	}, Critical, "not a member of Patroni", "on n2"},
	{"patroni-members", "stranger", func(o *Observation, _, _ *Facts) {
		for _, f := range o.Nodes {
			f.Pgha.Patroni = []string{"n1", "n2", "n3"}
		}
	}, Warning, `"n3"`, "stop that Patroni"},
	{"patroni-members", "unknown", func(o *Observation, _, _ *Facts) {
		for _, f := range o.Nodes {
			f.Pgha.Patroni = nil
		}
	}, Unknown, "Patroni's members", ""},
	{"proxy", "primary down", func(_ *Observation, n1, _ *Facts) { n1.Proxy[0].Up, n1.Proxy[0].Why = false, "timeout" }, Critical,
		"marks the primary n1 as down (timeout)", "pgha logs haproxy"},
	{"proxy", "wrong primary", func(_ *Observation, n1, _ *Facts) { n1.Proxy[0].Up, n1.Proxy[1].Up = false, true },
		Critical, "routes writes to n2, but the primary is n1", "pgha reload n1"},
	{"proxy", "unknown node", func(_ *Observation, n1, _ *Facts) { n1.Proxy = n1.Proxy[:1] },
		Warning, "does not know the data node n2", "pgha reload n1"},
	{"proxy", "stranger", func(_ *Observation, n1, _ *Facts) { n1.Proxy[1].Name = "n9" }, Warning, `"n9"`, "pgha reload n1"},
	{"etcd-data", "this node's", func(_ *Observation, _, n2 *Facts) {
		n2.Pgha.Report.Etcd.Differs = true
		n2.Pgha.Report.Problems = []string{"etcd data: the data differs: that of n2 is not that of n1 and w: on n2 pgha reset, then join it again"}
	}, Critical, "that of n2 is not that of n1 and w", "on n2 pgha reset, then join it again"},
	{"etcd-data", "nobody knows whose", func(_ *Observation, _, n2 *Facts) {
		n2.Pgha.Report.Problems = []string{"etcd data: the data differs: that of n2 is not that of n1: start w"}
	}, Warning, "that of n2 is not that of n1", "start w"},
	{"gate", "shut", func(_ *Observation, n1, _ *Facts) { n1.Pgha.Report.Gate.Open = false },
		Critical, "primary n1 is closed", "pgha help no-primary"},
	{"gate", "open elsewhere", func(_ *Observation, _, n2 *Facts) { n2.Pgha.Report.Gate.OpenAs = string(gate.ModeOwner) },
		Critical, "not the primary", "systemctl stop pgha"},
	{"gate", "the primary is unknown here", func(o *Observation, _, _ *Facts) { o.Status.Leader, o.Status.Health = "", api.Unknown },
		Unknown, "cannot confirm", "pgha status"},
	{checkLosses, "no data", func(o *Observation, _, _ *Facts) {
		o.Status.Conditions = api.Conditions{api.CodeDataMissing.New("the data of n2 is missing", "pgha reinit n2")}
	}, Critical, "n2 is missing", "pgha reinit n2"},
	{"gate", "not in the kernel", func(_ *Observation, _, n2 *Facts) { n2.Pgha.Report.Gate.Error = "nothing is gated" },
		Critical, "nothing is gated", "systemctl restart pgha"},
	{"gate", "not read", func(_ *Observation, _, n2 *Facts) { n2.Pgha.Report.Gate = nil }, Unknown, "not known yet", ""},
	{"starting", "waits", func(_ *Observation, _, n2 *Facts) { n2.Pgha.Report.Waiting = "waiting for etcd" },
		Warning, "waiting for etcd", "pgha logs"},
	{"problems", "own", func(_ *Observation, _, n2 *Facts) { n2.Pgha.Report.Problems = []string{"node list: cannot be read"} },
		Warning, "node list: cannot", "pgha logs"},
}

var postgresCases = []checkCase{
	{checkPorts, "taken", func(_ *Observation, _, n2 *Facts) {
		n2.Pgha.Report.Problems = []string{"port 5433 is taken by nginx (pid 7), and haproxy cannot start without it: stop that program"}
	}, Critical, "port 5433 is taken by nginx (pid 7)", "stop that program"},
	{checkProcesses, "patroni fails", func(_ *Observation, _, n2 *Facts) {
		n2.Pgha.Report.Children[0] = api.ChildReport{Name: "patroni", State: "backing off", Reason: "exit status 1"}
	}, Critical, "patroni is backing off: exit status 1", "pgha logs patroni"},
	{"slots", "nobody reads", func(_ *Observation, n1, _ *Facts) { n1.Postgres.Slots = []Slot{{Name: "cdc", Retained: 2 * gib}} },
		Note, "slot cdc retains 2.0 GB", "pg_drop_replication_slot('cdc')"},
	{"slots", "fills the disk", func(_ *Observation, n1, _ *Facts) { n1.Postgres.Slots = []Slot{{Name: "cdc", Retained: 70 * gib}} },
		Warning, "retains 70.0 GB", "drop"},
	{"slots", "of a member", func(_ *Observation, n1, _ *Facts) { n1.Postgres.Slots = []Slot{{Name: "n2", Retained: 2 * gib}} },
		Note, "slot n2", "bring that node back"},
	{"slots", "lost", func(_ *Observation, n1, _ *Facts) { n1.Postgres.Slots = []Slot{{Name: "cdc", Lost: true}} },
		Critical, "has lost required WAL", "cdc"},
	{"slots", "much for a small disk", func(_ *Observation, n1, _ *Facts) {
		n1.Disks[0].Size, n1.Disks[0].Free, n1.Postgres.Slots = 2*gib, gib, []Slot{{Name: "cdc", Retained: 400 * mib}}
	}, Warning, "slot cdc retains 400.0 MB", "pg_drop_replication_slot('cdc')"},
	{"slots", "the copy of a logical one", func(_ *Observation, _, n2 *Facts) {
		n2.Postgres.Slots = []Slot{{Name: "cdc", Logical: true, Retained: 2 * gib}}
	}, OK, "", ""},
	{"slots", "a little", func(_ *Observation, n1, _ *Facts) { n1.Postgres.Slots = []Slot{{Name: "cdc", Retained: mib}} }, OK, "", ""},
	{"archiving", "fails", func(_ *Observation, n1, _ *Facts) {
		n1.Postgres.ArchiveOn, n1.Postgres.ArchiveFailing, n1.Postgres.Archive, n1.Postgres.ArchiveSilent =
			true, true, "cp %p /x", 5*time.Minute
	}, Warning, "cp %p /x fails", "pgha logs postgres"},
	{"archiving", "failed when the replica was the primary", func(_ *Observation, _, n2 *Facts) {
		n2.Postgres.ArchiveOn, n2.Postgres.ArchiveFailing, n2.Postgres.ArchiveSilent = true, true, 72*time.Hour
	}, OK, "", ""},
	{"recovery-key", "not seen", func(o *Observation, _, _ *Facts) {
		o.Status.Backups = &api.Backups{On: true, Store: "file:///mnt", LastFull: &api.Backup{}}
	}, Note, "the recovery key has not been saved", "pgha backup key"},
	{"recovery-key", "seen", func(o *Observation, _, _ *Facts) {
		o.Status.Backups = &api.Backups{On: true, Store: "file:///mnt", LastFull: &api.Backup{}, KeyShown: o.At}
	}, OK, "", ""},
	{"lock-waits", "long", func(_ *Observation, n1, _ *Facts) {
		n1.Postgres.Blocker = Blocker{Session: "session 77", Waiters: 3, Wait: time.Minute}
	}, Note, "session 77 blocks other sessions: 3 waiting", "pgha top --node n1"},
	{"long-transactions", "old", func(_ *Observation, n1, _ *Facts) {
		n1.Postgres.Oldest = Transaction{Age: 5 * time.Hour, Who: "app in app, idle in transaction", PID: 77}
	}, Note, "5 hours: app in app", "session 77 does: pgha top --node n1"},
	{"prepared-transactions", "old", func(_ *Observation, n1, _ *Facts) {
		n1.Postgres.Prepared = Transaction{Age: 5 * time.Hour, Who: "'x' of app"}
	}, Note, "'x' of app", "ROLLBACK PREPARED"},
	{"wraparound", "near", func(_ *Observation, n1, _ *Facts) { n1.Postgres.XIDAge = 1_200_000_000 },
		Warning, "1200 million", "VACUUM (FREEZE)"},
	{"wraparound", "a name with a space", func(_ *Observation, n1, _ *Facts) {
		n1.Postgres.XIDAge, n1.Postgres.XIDDatabase = 1_200_000_000, "a; b"
	}, Warning, `database "a; b"`, "pgha psql -d 'a; b' -c"},
	{"wraparound", "with its cause", func(o *Observation, n1, _ *Facts) {
		n1.Postgres.XIDAge = 1_200_000_000
		o.Status.Conditions = api.Conditions{api.CodeWraparound.New("a temporary table holds back vacuum", "DROP TABLE").On("n1")}
	}, Warning, "a temporary table", "DROP TABLE"},
	{"wraparound", "close", func(_ *Observation, n1, _ *Facts) { n1.Postgres.XIDAge = 1_900_000_000 }, Critical, `database "app"`, ""},
	{"checksums", "replica", func(_ *Observation, _, n2 *Facts) { n2.Postgres.Checksums = 2 },
		Critical, "2 page checksum failures", "pgha recover data"},
	{"checksums", "repaired", func(o *Observation, n1, _ *Facts) {
		n1.Postgres.Checksums, o.Status.Members[0].Data.ChecksumFailures = 2, 2
	}, OK, "", ""},
	{"data", "damaged", func(o *Observation, _, _ *Facts) {
		o.Status.Conditions = api.DataState{Reported: "a page"}.Conditions("n2")
	},
		Critical, "the data on n2 is damaged", "pgha recover data"},
	{"pg-hba", "errors", func(_ *Observation, n1, _ *Facts) { n1.Settings.HBAErrors = []string{"line 9: x"} },
		Critical, "line 9: x", "config get hba"},
	{"pg-hba", "shut out by a line", func(_ *Observation, n1, _ *Facts) { n1.Postgres.HBA[1].Users = []string{"all"} },
		Critical, "through n1 and n2: line 2 rejects them", "pgha config set 'hba-=hostssl"},
	{"pg-hba", "shut out by a rule of the operator's", func(_ *Observation, n1, _ *Facts) {
		n1.Postgres.HBA = append([]HBALine{{Line: 1, Type: "hostssl", Databases: []string{"all"},
			Users: []string{"all"}, Address: "10.0.0.0", Mask: "255.0.0.0", Method: "reject"}},
			n1.Postgres.HBA...)
	}, Critical, "line 1 rejects them", "pgha config set 'hba-=hostssl all all 10.0.0.0/8 reject'"},
	{"pg-hba", "shut out by none", func(_ *Observation, n1, _ *Facts) { n1.Postgres.HBA = n1.Postgres.HBA[:2] },
		Critical, "no line admits them", ""},
	{"pg-hba", "changed by hand", func(_ *Observation, _, n2 *Facts) { n2.Settings.HBALoaded = false },
		Warning, "changed by hand", "pgha reload n2"},
	{"passwords", "old", func(_ *Observation, n1, _ *Facts) { n1.Postgres.OldPasswords = []string{"app (md5)"} },
		Warning, "app (md5)", "pgha user passwd"},
	{"passwords", "expired", func(_ *Observation, n1, _ *Facts) { n1.Postgres.OldPasswords = []string{"app (expired)"} },
		Warning, "have expired: app", "VALID UNTIL"},
	{"passwords", "md5 let in", func(_ *Observation, n1, _ *Facts) {
		n1.Postgres.OldPasswords = []string{"app (md5)"}
		n1.Postgres.HBA[len(n1.Postgres.HBA)-1].Method = "md5"
	}, Warning, "log in with passwords that are stored as md5: app", "pgha config set md5=off"},
	{"passwords", "md5 let in for nobody", func(_ *Observation, n1, _ *Facts) {
		n1.Postgres.HBA[len(n1.Postgres.HBA)-1].Method = "md5"
	}, Warning, "no user has one", "pgha config set md5=off"},
	{"settings", "not followed", func(_ *Observation, _, n2 *Facts) { n2.Settings.Problems = []string{"gate: x"} },
		Warning, "gate: x", "pgha config diff"},
	{"settings-restart", "pending", func(_ *Observation, _, n2 *Facts) { n2.Settings.Pending = []string{"shared_buffers"} },
		Warning, "shared_buffers", "pgha restart --rolling --pending"},
	{"log-language", "German", func(_ *Observation, _, n2 *Facts) { n2.Settings.LogLanguage = "de_DE.UTF-8" },
		Note, "only in English", "lc_messages=C"},
	{"settings-foreign", "by ALTER SYSTEM", func(_ *Observation, _, n2 *Facts) { n2.Settings.Foreign = []string{"a", "b", "c", "d", "e"} },
		Note, "a, b, c and 2 more", "pgha config show"},
}

var networkCases = []checkCase{
	{checkNetwork, "one way", func(_ *Observation, n1, _ *Facts) { n1.Reached[1].Error = "no answer" }, Critical,
		"n1 cannot reach n2: etcd (2380), although the reverse direction works: no answer", "TCP 2380 through from n1 to n2"},
	{checkNetwork, "gate shut", func(_ *Observation, n1, n2 *Facts) {
		n1.Reached[3].Error, n2.Pgha.Report.Gate.Open = "no answer", false
	}, OK, "", ""},
	{checkNetwork, "patroni down", func(_ *Observation, n1, n2 *Facts) {
		n1.Reached[2].Error, n2.Pgha.Report.Children[0].State = "connection refused", "stopped"
	}, OK, "", ""},
	{checkNetwork, "host down", func(o *Observation, _, _ *Facts) { o.makeUnreachable("n2", false) }, OK, "", ""},
	{"contact", "silent", func(_ *Observation, n1, _ *Facts) { setHeartbeatGap(n1, 800*time.Millisecond) }, Note,
		"this host was unresponsive for 0.8 s once in 30 days: the profile instant would have failed over", "keep the profile fast"},
	{"contact", "silent, with the profile instant", func(_ *Observation, n1, _ *Facts) {
		setHeartbeatGap(n1, 800*time.Millisecond)
		n1.Pgha.Settings.Profile = "instant"
	}, Warning, "each such pause causes a failover", "profile=fast"},
	{"contact", "silent for a moment", func(_ *Observation, n1, _ *Facts) { setHeartbeatGap(n1, 500*time.Millisecond) }, OK, "", ""},
	{"contact", "no heart", func(_ *Observation, n1, _ *Facts) {
		n1.Pgha.Report.Contact = &api.Contact{Problem: "listen: address already in use"}
	}, Warning, "address already in use", "pgha logs"},
	{"latency", "far", func(_ *Observation, n1, _ *Facts) { n1.Reached[0].Trip = 150 * time.Millisecond },
		Warning, "round trip to n2 takes 150ms", "profile=steady"},
	{"latency", "another site", func(o *Observation, n1, _ *Facts) {
		o.Members[1].Site, n1.Reached[0].Trip = "west", 402*time.Millisecond
	},
		OK, "", ""},
	{"latency", "a site too far", func(o *Observation, n1, _ *Facts) { o.Members[1].Site, n1.Reached[0].Trip = "west", time.Second },
		Warning, "limit between sites is 400ms", "closer site"},
	{"latency", "too far for steady", func(_ *Observation, n1, _ *Facts) {
		n1.Reached[0].Trip, n1.Pgha.Settings.Profile = 300*time.Millisecond, "steady"
	}, Warning, "too long for profile steady", "profile=wide, or remove"},
	{"latency", "far, with timers for it", func(_ *Observation, n1, _ *Facts) {
		n1.Reached[0].Trip, n1.Pgha.Settings.Profile = 150*time.Millisecond, "steady"
	}, OK, "", ""},
	{"firewall", "problem", func(_ *Observation, n1, _ *Facts) { n1.Firewall.Problems = []string{"firewall: x"} },
		Warning, "firewall: x", "pgha firewall show"},
	{"firewall", "changed", func(_ *Observation, n1, _ *Facts) { n1.Firewall.InSync = false }, Warning, "changed externally", ""},
	{"firewall", "off", func(_ *Observation, n1, _ *Facts) { n1.Firewall.Settings.Mode = config.FirewallOff }, Note, "is off", ""},
	{"firewall", "off, with another", func(_ *Observation, n1, _ *Facts) {
		n1.Firewall.File, n1.Firewall.Others = config.FirewallOff, []api.OtherFirewall{{Name: "ufw"}}
	}, OK, "", ""},
	{"other-firewalls", "blocks", func(_ *Observation, n1, _ *Facts) {
		n1.Firewall.Others = []api.OtherFirewall{{Name: "ufw", Blocks: []uint16{2380}, Advice: "ufw allow 2380\nufw allow 8432"}}
	}, Critical, "ufw blocks pgha's ports: 2380", "ufw allow 2380; ufw allow 8432"},
	{"other-firewalls", "blocks heartbeats", func(_ *Observation, n1, _ *Facts) {
		n1.Firewall.Others = []api.OtherFirewall{{Name: "ufw", BlocksHeartbeat: true, Advice: "pgha firewall ufw"}}
	}, Warning, "ufw blocks the heartbeats", "pgha firewall ufw"},
	{"clock-sync", "nobody keeps it", func(_ *Observation, n1, _ *Facts) { n1.Clock.Synchronised = false },
		Note, "no time service", "timedatectl"},
}

var certificateCases = []checkCase{
	{"certificates", "late", func(_ *Observation, n1, _ *Facts) { n1.Certs[0].NotAfter = now.Add(72 * time.Hour) },
		Warning, "expires in 72h", "pgha cert renew n1"},
	{"certificates", "ended", func(_ *Observation, n1, _ *Facts) { n1.Certs[0].NotAfter = now.Add(-72 * time.Hour) },
		Critical, "expired 3 days ago", "pgha cert renew n1"},
	{"certificate-names", "load balancer", func(_ *Observation, n1, _ *Facts) { n1.Pgha.Settings.SANs = []string{"db.example.com"} },
		Warning, "db.example.com", "pgha cert renew n1"},
	{"certificate-names", "none", func(_ *Observation, n1, _ *Facts) { n1.Certs = nil }, Unknown, "cannot be read", ""},
	{"ca", "another", func(_ *Observation, _, n2 *Facts) {
		n2.Trusted = append(n2.Trusted, api.CAReport{Fingerprint: "beef", NotAfter: now.AddDate(9, 0, 0)})
	}, Warning, "nodes trust different CAs: n1 and w trust c0ffee; n2 trust beef and c0ffee", "pgha cert list"},
	{"ca", "foreign certificate", func(_ *Observation, n1, _ *Facts) { n1.Certs[0].Issuer = "beef" },
		Critical, "signed by beef", "pgha cert renew n1"},
	{"rotation", "unfinished", func(_ *Observation, _, n2 *Facts) { n2.Pgha.Report.Unconfirmed = "etcd has not read the CA" },
		Warning, "etcd has not", "pgha rotate"},
	{"next-start", "blocked", func(_ *Observation, n1, _ *Facts) {
		n1.Pgha.Report.Conditions = api.Conditions{api.CodeStartBlocked.New("/k.pem can be read by others", "pgha doctor --fix")}
	}, Critical, "/k.pem", "pgha doctor --fix"},
	{"secrets", "open", func(_ *Observation, n1, _ *Facts) { n1.Files.Open = []string{"/k.pem"} },
		Critical, "/k.pem", "chmod o-rwx /k.pem"},
}

var hostCases = []checkCase{
	{checkLoad, "high", func(_ *Observation, n1, _ *Facts) { n1.Kernel.Load = 9 }, Warning,
		"load average 9 on 2 CPUs", "top"},
	{checkLoad, "too high", func(_ *Observation, n1, _ *Facts) { n1.Kernel.Load, n1.Unread[srcUnit] = 40, timeoutReason },
		Critical, "overloaded", "top"},
	{"temporary-disk", "a tablespace", func(_ *Observation, n1, _ *Facts) { n1.TemporaryDirs = []string{"/mnt/ts"} },
		Critical, "/mnt/ts is on Azure's temporary disk", "pgha doctor explain temporary-disk"},
	{"temporary-disk", "a repository", func(_ *Observation, n1, _ *Facts) { n1.Store.TemporaryDir = "/mnt/repo" },
		Critical, "/mnt/repo is on Azure's temporary disk", "pgha doctor explain temporary-disk"},
	{checkDisk, "low", func(_ *Observation, n1, _ *Facts) { n1.Disks[0].Free = 9 * gib },
		Warning, "has 9.0 GB left of 100.0 GB", "du -axh"},
	{checkDisk, "full", func(_ *Observation, n1, _ *Facts) { n1.Disks[0].Free = gib }, Critical, "1.0 GB left", "du -axh"},
	{checkDisk, "full of old data", func(_ *Observation, n1, _ *Facts) { n1.Disks[0].Free, n1.Files.Aside = gib, []string{"/d.aside-1"} },
		Critical, "1.0 GB left", "rm -r /d.aside-1"},
	{checkDisk, "full of kept data", func(_ *Observation, n1, _ *Facts) {
		n1.Disks[0].Free, n1.Files.Aside, n1.Files.Kept = gib, []string{"/d.aside-1", "/d.aside-2"}, []string{"/d.aside-1"}
	}, Critical, "1.0 GB left", "rm -r /d.aside-2"},
	{checkDisk, "large, and a small part free",
		func(_ *Observation, n1, _ *Facts) { n1.Disks[0].Free, n1.Disks[0].Size = 300*gib, 4000*gib }, OK, "", ""},
	{"disk-failed", "read-only", func(o *Observation, _, _ *Facts) {
		o.Status.Conditions = api.Conditions{api.CodeDiskFailed.New("/data (/dev/sdc) is read-only", "").On("n2")}
	}, Critical, "n2: /data (/dev/sdc) is read-only", "pgha help failed-disk"},
	{"disk-files", "few", func(_ *Observation, n1, _ *Facts) { n1.Disks[0].FreeInodes = 50 },
		Warning, "50 of 1000 inodes", "explain disk-files"},
	{"disk-files", "none", func(_ *Observation, n1, _ *Facts) { n1.Disks[0].FreeInodes = 1 }, Critical, "1 of 1000", ""},
	{"disk-files", "no limit", func(_ *Observation, n1, _ *Facts) { n1.Disks[0].FreeInodes, n1.Disks[0].Inodes = 0, 0 }, OK, "", ""},
	{"disk-speed", "slow", func(_ *Observation, n1, _ *Facts) { n1.WAL.Typical = 90 * time.Millisecond },
		Warning, "takes 90ms", "profile=steady"},
	{"disk-speed", "slow, with the longest timeouts", func(_ *Observation, n1, _ *Facts) {
		n1.WAL.Typical, n1.Pgha.Settings.Profile = 90*time.Millisecond, "wide"
	}, Warning, "takes 90ms", "move /var/lib/pgha"},
	{"disk-speed", "too slow", func(_ *Observation, n1, _ *Facts) { n1.WAL.Typical = 400 * time.Millisecond },
		Critical, "takes 400ms", "profile=steady"},
	{"disk-speed", "at times", func(_ *Observation, n1, _ *Facts) { n1.WAL.Slow = 30 },
		Warning, "30 of etcd's 1000 writes", "profile=steady"},
	{"disk-speed", "read-only", func(_ *Observation, n1, _ *Facts) { n1.WAL.Error = "read-only file system" },
		Critical, "read-only", "journalctl -k"},
	{"etcd-size", "large", func(_ *Observation, n1, _ *Facts) { n1.Pgha.Etcd.DBInUse = 240 * mib },
		Warning, "240.0 MB of 256.0 MB", "pgha logs etcd"},
	{"memory", "low", func(_ *Observation, n1, _ *Facts) { n1.Memory.Available = 600 * mib }, Warning, "600.0 MB of 8.0 GB", "ps aux"},
	{"memory", "none", func(_ *Observation, n1, _ *Facts) { n1.Memory.Available = 100 * mib }, Critical, "100.0 MB of 8.0 GB", "ps aux"},
	{"memory-size", "more than there is", func(_ *Observation, n1, _ *Facts) { n1.Settings.Memory = 16 * gib }, Warning,
		"sized for 16.0 GB, but the host has 8.0 GB", "pgha config unset memory --node n1"},
	{"swap", "much", func(_ *Observation, n1, _ *Facts) { n1.Memory.SwapTotal, n1.Memory.SwapFree = 4*gib, gib },
		Warning, "3.0 GB of memory", "explain swap"},
	{"overcommit", "without limit", func(_ *Observation, n1, _ *Facts) { n1.Memory.Overcommit = 1 },
		Warning, "without limit", "vm.overcommit_memory=0"},
	{"overcommit", "limit reached", func(_ *Observation, n1, _ *Facts) {
		n1.Memory.Overcommit, n1.Memory.Committed, n1.Memory.CommitLimit = 2, 95*mib, 100*mib
	}, Critical, "95.0 MB of the kernel's commit limit of 100.0 MB", "vm.overcommit_ratio"},
	{"huge-pages", "unused", func(_ *Observation, n1, _ *Facts) { n1.Memory.HugeTotal, n1.Memory.HugeFree = 2*gib, 2*gib },
		Warning, "2.0 GB is reserved", "explain huge-pages"},
	{"huge-pages", "used", func(_ *Observation, n1, _ *Facts) { n1.Memory.HugeTotal, n1.Memory.HugeFree = 2*gib, 100*mib }, OK, "", ""},
	{"open-files", "kernel", func(_ *Observation, n1, _ *Facts) { n1.Kernel.FilesOpen = 900000 },
		Critical, "900000 of 1000000", "fs.file-max"},
	{"open-files", "daemon", func(_ *Observation, n1, _ *Facts) { n1.Kernel.DaemonFiles = 1024 },
		Warning, "1024 files each", "LimitNOFILE"},
	{"open-files", "not known while pgha is down", func(_ *Observation, n1, _ *Facts) { n1.Kernel.DaemonFiles = 0 }, OK, "", ""},
	{"backlog", "low", func(_ *Observation, n1, _ *Facts) { n1.Kernel.Backlog = 128 }, Warning, "128 connections", "somaxconn=4096"},
	{"security-updates", "pending", func(_ *Observation, n1, _ *Facts) { n1.Updates.Pending = []string{"a", "b", "c", "d", "e", "f"} },
		Note, "d, e and 1 more", "pgha help maintenance-window"},
	{"security-updates", "slow apt", func(_ *Observation, n1, _ *Facts) { n1.Updates.Unknown = true }, Note, "too slow", "apt list"},
	{"reboot", "due", func(_ *Observation, n1, _ *Facts) { n1.Kernel.RebootRequired = true },
		Note, "requires a reboot", "one host after the other"},
}

var systemCases = []checkCase{
	{"programs", "missing", func(_ *Observation, n1, _ *Facts) { n1.Programs.Missing = []string{"haproxy"} },
		Critical, "haproxy", "--reinstall --no-install-recommends -y haproxy"},
	{"remove-ipc", "a person", func(_ *Observation, n1, _ *Facts) { n1.Unit.RemovesIPC = true },
		Warning, "new sessions", "systemctl restart pgha"},
	{"kept-packages", "dependencies", func(_ *Observation, n1, _ *Facts) { n1.Programs.Unwanted = []string{"postgresql-15"} },
		Warning, "postgresql-15", "apt-mark manual postgresql-15"},
	{"versions", "pgBackRest", func(_ *Observation, n1, n2 *Facts) {
		n1.Programs.Versions[backupComponent], n2.Programs.Versions[backupComponent] = "2.45", "2.55"
	}, Warning, "pgBackRest are installed: n1 2.45; n2 2.55", "pgha upgrade postgres"},
	{"postgres-updates", "another release", func(_ *Observation, n1, _ *Facts) { n1.Programs.Former = "Debian 12" }, Warning,
		"PostgreSQL 15.15 gets no updates: it comes from Debian 12", "pgha upgrade postgres"},
	{"postgres-updates", "no source", func(_ *Observation, n1, _ *Facts) { n1.Programs.NoSource = true }, Warning,
		"PostgreSQL 15.15 gets no updates: none of apt's sources has it", "/usr/share/postgresql-common/pgdg/apt.postgresql.org.sh"},
	{"time-zones", "of Debian 13", func(_ *Observation, n1, _ *Facts) { n1.Programs.NoOldZones = true },
		Warning, "US/Pacific", "apt install tzdata-legacy"},
	{"versions", "on the way to another major version", func(o *Observation, n1, _ *Facts) {
		n1.Programs.Versions[api.PartPostgres] = "17.12"
		o.Status.Major = &api.MajorUpgrade{From: 15, To: 17, Phase: "copy"}
	}, OK, "", ""},
	{"versions", "mixed after the way to another major version", func(o *Observation, n1, _ *Facts) {
		n1.Programs.Versions[api.PartPostgres] = "17.11"
		o.Status.Major = &api.MajorUpgrade{From: 15, To: 17, Phase: "kept", Done: true}
	}, Warning, "postgresql are installed", "pgha upgrade postgres"},
	{"end-of-life", "within a year", func(_ *Observation, n1, n2 *Facts) {
		n1.Programs.Versions[api.PartPostgres] = "14.20-1"
		n2.Programs.Versions[api.PartPostgres] = "14.20-1"
	}, Note, "PostgreSQL 14 reaches its end of life on 2026-11-12", "pgha help upgrade-postgres"},
	{"end-of-life", "past", func(_ *Observation, n1, n2 *Facts) {
		n1.Programs.Versions[api.PartPostgres] = "13.23-1"
		n2.Programs.Versions[api.PartPostgres] = "13.23-1"
	}, Note, "PostgreSQL 13 reached its end of life", "pgha help upgrade-postgres"},
	{"versions", "mixed", func(_ *Observation, n1, _ *Facts) { n1.Programs.Versions[api.PartPostgres] = "15.14" }, Warning,
		"postgresql are installed: n1 15.14; n2 15.15", "pgha upgrade postgres"},
	{"replaced", "updated", func(_ *Observation, n1, _ *Facts) {
		n1.Pgha.Report.RestartPending = []api.PendingRestart{{Part: "postgresql"}, {Part: "haproxy"}}
	}, Warning, "postgresql and haproxy", "pgha upgrade postgres"},
	{"upgrade", "failed", func(_ *Observation, n1, _ *Facts) {
		n1.Pgha.Report.Upgrade = &api.UpgradeReport{Version: "2", From: "1", Failed: "no majority"}
	}, Warning, "pgha 2 failed and was rolled back to 1: no majority", "pgha logs"},
	{"automatic-updates", "reboots", func(_ *Observation, n1, _ *Facts) { n1.Apt = Apt{Unattended: true, Reboots: true} },
		Warning, "reboots this host", "pgha harden apply --rule updates-security"},
	{"automatic-updates", "packages", func(_ *Observation, n1, _ *Facts) { n1.Apt = Apt{Unattended: true, Free: []string{"haproxy"}} },
		Note, "haproxy", "pgha harden"},
	{"automatic-updates", "pending", func(_ *Observation, n1, _ *Facts) { n1.Apt = Apt{Unattended: true, Pending: []string{"haproxy"}} },
		Note, "leaves to pgha: haproxy", "pgha upgrade postgres"},
	{"automatic-updates", "off", func(_ *Observation, n1, _ *Facts) { n1.Apt = Apt{Reboots: true} }, OK, "", ""},
	{"needrestart", "not told", func(_ *Observation, n1, _ *Facts) { n1.Unit.Needrestart = true },
		Warning, "needrestart", "systemctl restart pgha"},
	{"unit", "disabled", func(_ *Observation, n1, _ *Facts) { n1.Unit.State.UnitFileState = "disabled" },
		Warning, "does not start at boot", "systemctl enable pgha"},
	{"unit", "missing", func(_ *Observation, n1, _ *Facts) { n1.Unit.State.Damage = []string{"/etc/x.service does not exist"} },
		Warning, "/etc/x.service does not exist", "pgha doctor --fix"},
	{"unit", "firewall drop-in", func(_ *Observation, n1, _ *Facts) { n1.Unit.State.FirewallDropIn = "/etc/x.conf" },
		Warning, "/etc/x.conf", "pgha doctor --fix"},
	{"unit", "restarted", func(_ *Observation, n1, _ *Facts) { n1.Unit.State.Restarts = 5 }, Warning, "5 times", "journalctl -u pgha"},
	{"unit", "no program", func(_ *Observation, n1, _ *Facts) {
		n1.Unit.State.Program, n1.Unit.State.Lost = "/opt/pgha", "is not there"
	}, Critical, "its unit runs /opt/pgha, which is not there", "pgha doctor --fix"},
	{"unit", "a program in /tmp", func(_ *Observation, n1, _ *Facts) {
		n1.Unit.State.Program, n1.Unit.State.Lost = "/tmp/pgha", "the unit cannot see"
	}, Critical, "which the unit cannot see", "pgha doctor --fix"},
	{"unit", "no systemd", func(_ *Observation, n1, _ *Facts) { n1.Unit = Unit{None: true} }, OK, "", ""},
	{"unit-changes", "drop-in", func(_ *Observation, n1, _ *Facts) { n1.Unit.State.DropIns = []string{"/etc/x.conf"} },
		Note, "/etc/x.conf", "systemctl cat"},
	{"unit-changes", "not read", func(_ *Observation, n1, _ *Facts) { n1.Unit.State.NeedReload = true },
		Warning, "has not read it", "systemctl daemon-reload"},
	{"other-services", "runs", func(_ *Observation, n1, _ *Facts) { n1.Unit.Competing = []string{"etcd.service"} },
		Warning, "etcd.service", "systemctl disable --now etcd.service"},
	{"confinement", "none", func(_ *Observation, n1, _ *Facts) {
		n1.Pgha.Report.Children[0].Confinement = &confine.State{Level: confine.None}
	}, Warning, "patroni run without", "pgha restart"},
	{"confinement", "in part", func(_ *Observation, n1, _ *Facts) {
		n1.Pgha.Report.Children[0].Confinement = &confine.State{Level: confine.Partial, Missing: []string{"landlock: not in this kernel"}}
	}, Note, "landlock", "pgha help sandbox"},
	{"confinement", "off by choice", func(_ *Observation, n1, _ *Facts) { n1.Pgha.Config.Sandbox.Children = config.ChildrenUnconfined },
		Note, "turned off", ""},
	{"config-file", "changed", func(_ *Observation, n1, _ *Facts) { n1.Files.ConfigChanged = true },
		Warning, "was changed", "systemctl restart pgha"},
	{"config-file", "wrong", func(_ *Observation, n1, _ *Facts) { n1.Files.ConfigError = "pgha.yml:3: x" },
		Critical, "pgha.yml:3", "fix pgha.yml"},
	{"hardening", "drift", func(_ *Observation, n1, _ *Facts) { n1.Drift = []string{"/etc/ssh/x has changed"} },
		Warning, "/etc/ssh/x", "pgha harden check"},
	{"leftovers", "kept data", func(_ *Observation, n1, _ *Facts) {
		n1.Files.Aside, n1.Files.Kept = []string{"/d.aside-1"}, []string{"/d.aside-1"}
	}, Note, "/d.aside-1", "pgha help kept-data"},
	{"leftovers", "old data", func(_ *Observation, n1, _ *Facts) { n1.Files.Aside = []string{"/d.aside-1"} }, Note, "/d.aside-1", "rm -r"},
	{"snapshots", "old", func(_ *Observation, n1, _ *Facts) {
		n1.Pgha.Report.Started, n1.Files.Snapshot = now.Add(-1000*time.Hour), now.Add(-100*time.Hour)
	}, Warning, "not been saved", "pgha snapshot save"},
	{"snapshots", "new node", func(_ *Observation, n1, _ *Facts) { n1.Files.Snapshot = time.Time{} }, OK, "", ""},
	{"join-tokens", "open", func(_ *Observation, n1, _ *Facts) { n1.Pgha.JoinOpen = true }, Note, "still valid", "pgha token list"},
}

func TestNoProfileIsAdvisedAfterWide(t *testing.T) {
	const other = "use a faster disk"
	if got := longerTimeoutsOr("wide", other); got != other {
		t.Errorf("got %q, want %q", got, other)
	}
}
