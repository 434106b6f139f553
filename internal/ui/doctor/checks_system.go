package doctor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/age"
	"pgha/internal/base/apt"
	"pgha/internal/model/config"
	"pgha/supervisor/confine"
)

// maxSnapshotAge is the age at which the daily snapshot of the cluster state is overdue.
const maxSnapshotAge = 50 * time.Hour

var systemChecks = []Check{
	{
		ID: "programs", Group: "system", Subject: "the programs that a node needs", needs: []string{srcPrograms}, dataOnly: true,
		Impact: "Without these packages the node fails at its next restart.",
		Remedy: "Install the packages again with the finding's command; pgha upgrade postgres brings all nodes to the same version.",
		node:   func(_ *Observation, f *Facts) verdict { return decidePrograms(f.Programs) },
	},
	{
		ID: "kept-packages", Group: "system", Subject: "that apt keeps the packages that the node runs on",
		needs: []string{srcPrograms}, dataOnly: true,
		Impact: "After an OS upgrade, apt autoremove can remove the cluster's PostgreSQL, because no package depends on it.",
		Remedy: "apt-mark manual PACKAGE protects a package; pgha does this at startup. apt purge '~o' still removes it: " +
			"pgha help os-update.",
		node: func(_ *Observation, f *Facts) verdict {
			if len(f.Programs.Unwanted) == 0 {
				return verdict{}
			}
			return warn("apt autoremove may remove "+api.AndList(f.Programs.Unwanted),
				"apt-mark manual "+strings.Join(f.Programs.Unwanted, " ")).onNode()
		},
	},
	{
		ID: "postgres-updates", Group: "system", Subject: "that PostgreSQL still gets updates",
		needs: []string{srcPrograms}, dataOnly: true,
		Impact: "A new OS release ships only a newer major version, so the cluster's version gets no bug or security fixes.",
		Remedy: "On Debian, pgha upgrade postgres adds the previous release to apt's sources, " +
			"only for packages that no other source has, and installs the updates. For other versions and on Ubuntu, add PGDG.",
		node: func(_ *Observation, f *Facts) verdict {
			if f.Programs.Former == "" && f.Programs.NoSource {
				return warn(fmt.Sprintf("PostgreSQL %s gets no updates: none of apt's sources has it, so add the PostgreSQL project's (PGDG)",
					f.Programs.Versions[api.PartPostgres]), "/usr/share/postgresql-common/pgdg/apt.postgresql.org.sh").onNode()
			}
			if f.Programs.Former == "" {
				return verdict{}
			}
			return warn(fmt.Sprintf("PostgreSQL %s gets no updates: it comes from %s, which is not in apt's sources",
				f.Programs.Versions[api.PartPostgres], f.Programs.Former), "pgha upgrade postgres").onNode()
		},
	},
	endOfLifeCheck,
	{
		ID: "time-zones", Group: "system", Subject: "that legacy time zone names are installed",
		needs: []string{srcPrograms}, dataOnly: true,
		Impact: "Debian 13 and Ubuntu package legacy names separately. Clients that use one, such as Java with Asia/Calcutta, are refused, " +
			"and PostgreSQL does not start with one in its settings.",
		Remedy: "apt install " + apt.LegacyZonesPackage + ". Nothing has to be restarted.",
		node: func(_ *Observation, f *Facts) verdict {
			if !f.Programs.NoOldZones {
				return verdict{}
			}
			return warn("legacy time zone names such as US/Pacific are missing", "apt install "+apt.LegacyZonesPackage).onNode()
		},
	},
	{
		ID: "versions", Group: "system", Subject: "the same PostgreSQL, Patroni, HAProxy and pgBackRest on both data nodes",
		needs:  []string{srcPrograms},
		Impact: "After a failover, clients get a different version, with different bugs and query plans.",
		Remedy: "pgha upgrade postgres updates one node at a time. If the hosts run different OS releases, " +
			"upgrade the older one: pgha help os-update.",
		cluster: decideVersions,
	},
	{
		ID: "replaced", Group: "system", Subject: "binaries that were updated on disk but not restarted",
		needs: []string{srcPgha}, dataOnly: true,
		Impact: "The old binary is still running, without the new fixes.",
		Remedy: "pgha upgrade postgres restarts the services, the primary last.",
		node: func(_ *Observation, f *Facts) verdict {
			var parts []string
			for _, p := range f.Pgha.Report.RestartPending {
				parts = append(parts, p.Part)
			}
			if len(parts) == 0 {
				return verdict{}
			}
			return warn("new versions are installed, but the old ones are still running: "+api.AndList(parts), "pgha upgrade postgres")
		},
	},
	{
		ID: "upgrade", Group: "system", Subject: "upgrades of pgha that have failed", needs: []string{srcPgha},
		Impact: "The node was rolled back to the previous version.",
		Remedy: "pgha logs shows why the new version failed; then run pgha upgrade again.",
		node: func(_ *Observation, f *Facts) verdict {
			if u := f.Pgha.Report.Upgrade; u != nil && u.Failed != "" {
				return warn(fmt.Sprintf("the upgrade to pgha %s failed and was rolled back to %s: %s", u.Version, u.From, u.Failed),
					"pgha logs").onNode()
			}
			return verdict{}
		},
	},
	{
		ID: "automatic-updates", Group: "system", Subject: "that unattended-upgrades neither updates the cluster's packages nor reboots",
		needs:  []string{srcApt},
		Impact: "unattended-upgrades runs on all hosts in the same night; two simultaneous reboots cause an outage.",
		Remedy: "pgha harden apply --rule updates-security limits unattended-upgrades to security updates, " +
			"without the cluster's packages or reboots. Or set in your own file: Unattended-Upgrade::Automatic-Reboot \"false\".",
		node: func(_ *Observation, f *Facts) verdict { return decideApt(f.Apt) },
	},
	{
		ID: "needrestart", Group: "system", Subject: "that needrestart does not restart pgha", needs: []string{srcUnit},
		Impact: "needrestart automatically restarts services after updates, including pgha.",
		Remedy: "Restart the daemon, which writes needrestart's exception again: systemctl restart pgha.",
		node: func(_ *Observation, f *Facts) verdict {
			if !f.Unit.Needrestart {
				return verdict{}
			}
			return warn("needrestart may restart pgha after an update", "systemctl restart pgha").onNode()
		},
	},
	{
		ID: "remove-ipc", Group: "system", Subject: "that logind does not remove PostgreSQL's shared memory",
		needs: []string{srcUnit}, dataOnly: true,
		Impact: "postgres is not a system user here: at its last logout, logind removes its shared memory, and all new sessions fail " +
			"until PostgreSQL restarts.",
		Remedy: "Restart the daemon, which sets RemoveIPC=no in /etc/systemd/logind.conf.d/zz-pgha.conf: systemctl restart pgha. " +
			"If sessions already fail, run pgha restart too.",
		node: func(_ *Observation, f *Facts) verdict {
			if !f.Unit.RemovesIPC {
				return verdict{}
			}
			return warn("logind's RemoveIPC will make all new sessions fail when the user postgres logs out", "systemctl restart pgha").onNode()
		},
	},
	{
		ID: "unit", Group: "system", Subject: "that systemd starts pgha at boot and need not restart it", needs: []string{srcUnit},
		Impact: "A node that does not start at boot is missing after the next power cut.",
		Remedy: "systemctl enable pgha; journalctl -u pgha shows why it was restarted. The binary needs a permanent path, " +
			"such as /usr/local/bin/pgha.",
		node: func(_ *Observation, f *Facts) verdict { return decideUnit(f.Unit) },
	},
	{
		ID: "unit-changes", Group: "system", Subject: "changes to the unit",
		Impact: "A drop-in can widen or narrow what pgha may do, and stays when pgha is upgraded.",
		Remedy: "systemctl cat pgha shows the drop-ins; systemctl revert pgha removes them.",
		needs:  []string{srcUnit},
		node: func(_ *Observation, f *Facts) verdict {
			switch {
			case f.Unit.State.NeedReload:
				return warn("the unit was changed on disk, and systemd has not read it", "systemctl daemon-reload").onNode()
			case len(f.Unit.State.DropIns) > 0:
				return note("the unit is changed by "+api.AndList(f.Unit.State.DropIns), "systemctl cat pgha").onNode()
			}
			return verdict{}
		},
	},
	{
		ID: "other-services", Group: "system", Subject: "the distribution's own PostgreSQL, Patroni, HAProxy and etcd services",
		needs:  []string{srcUnit},
		Impact: "These services occupy the cluster's ports, or start a second server on its data.",
		Remedy: "systemctl disable --now SERVICE, on that node.",
		node: func(_ *Observation, f *Facts) verdict {
			if len(f.Unit.Competing) == 0 {
				return verdict{}
			}
			return warn("the distribution's services are running or enabled: "+api.AndList(f.Unit.Competing),
				"systemctl disable --now "+strings.Join(f.Unit.Competing, " ")).onNode()
		},
	},
	{
		ID: "confinement", Group: "system", Subject: "that Patroni, PostgreSQL and HAProxy are confined",
		needs: []string{srcPgha}, dataOnly: true,
		Impact: "A compromised service must not give access to the whole host.",
		Remedy: "The services are confined when they start: pgha restart --rolling. pgha help sandbox says what the kernel needs.",
		node:   decideConfinement,
	},
	{
		ID: checkConfig, Group: "system", Subject: "that the daemon has loaded the current pgha.yml", needs: []string{srcFiles, srcPgha},
		Impact: "Changes take effect at the next start, which may be unattended; an error in the file prevents pgha from starting.",
		Remedy: "systemctl restart pgha: PostgreSQL and its sessions keep running.",
		node: func(_ *Observation, f *Facts) verdict {
			switch {
			case f.Files.ConfigError != "":
				return critical("pgha would fail to restart: "+f.Files.ConfigError, "fix pgha.yml").onNode()
			case f.Files.ConfigChanged:
				return warn("pgha.yml was changed after the daemon loaded it", "systemctl restart pgha").onNode()
			}
			return verdict{}
		},
	},
	{
		ID: "hardening", Group: "system", Subject: "drift from the applied hardening rules", needs: []string{srcHarden},
		Impact: "A setting that audits rely on was changed.",
		Remedy: "pgha harden check shows the rules; pgha harden apply reapplies them.",
		node: func(_ *Observation, f *Facts) verdict {
			if len(f.Drift) == 0 {
				return verdict{}
			}
			return warn("changed since pgha harden: "+joinTruncated(f.Drift), "pgha harden check").onNode()
		},
	},
	{
		ID: "leftovers", Group: "system", Subject: "old data directories", needs: []string{srcFiles},
		Impact: "Old data takes space. After an asynchronous or forced failover it may be the only copy of lost commits: see pgha events.",
		Remedy: "Read any lost commits before you delete the directories: pgha help kept-data.",
		node: func(_ *Observation, f *Facts) verdict {
			if len(f.Files.Aside) == 0 {
				return verdict{}
			}
			if len(f.Files.Kept) > 0 {
				return note("old data may have commits that the primary lacks: "+joinTruncated(f.Files.Kept),
					"save what you need first: pgha help kept-data").onNode()
			}
			return note("old data is still there: "+joinTruncated(f.Files.Aside),
				"rm -r, unless pgha events says that it holds lost commits").onNode()
		},
	},
	{
		ID: "snapshots", Group: "system", Subject: "that the cluster's state is saved every day", needs: []string{srcFiles, srcPgha},
		Impact: "A snapshot is used to recover a cluster that has lost quorum.",
		Remedy: "pgha snapshot save takes a snapshot now; pgha logs shows why the daily one is missing.",
		node: func(o *Observation, f *Facts) verdict {
			if age.Within(f.Pgha.Report.Started, o.At, maxSnapshotAge) || age.Within(f.Files.Snapshot, o.At, maxSnapshotAge) {
				return verdict{}
			}
			return warn("the cluster's state has not been saved for two days", "pgha snapshot save").onNode()
		},
	},
	{
		ID: "join-tokens", Group: "system", Subject: "unused join tokens", needs: []string{srcPgha},
		Impact: "While a token is valid, the API port is open to all addresses, and any host with the token can join.",
		Remedy: "pgha token list, then pgha token revoke ID.",
		node: func(_ *Observation, f *Facts) verdict {
			if !f.Pgha.JoinOpen {
				return verdict{}
			}
			return note("a join token is still valid", "pgha token list")
		},
	},
}

func decideVersions(o *Observation) verdict {
	var vs []verdict
	for _, program := range []string{api.PartPostgres, api.PartPatroni, api.PartHAProxy, backupComponent} {
		if program == api.PartPostgres && o.Status.Major.Underway() {
			continue // versions differ during a major upgrade, which status reports
		}
		nodesByVersion := map[string][]string{}
		for _, f := range o.sortedFacts() {
			name := f.Node
			if v := f.Programs.Versions[program]; v != "" {
				nodesByVersion[v] = append(nodesByVersion[v], name)
			}
		}
		if len(nodesByVersion) > 1 {
			vs = append(vs,
				warn("different versions of "+program+" are installed: "+formatNodesByValue(nodesByVersion), "pgha upgrade postgres"))
		}
	}
	return combine(vs...)
}

func decideApt(a Apt) verdict {
	switch {
	case !a.Unattended:
	case a.Reboots:
		return warn("unattended-upgrades reboots this host automatically, possibly together with the others",
			"pgha harden apply --rule updates-security").onNode()
	case len(a.Free) > 0:
		return note("unattended-upgrades automatically updates the cluster's packages: "+api.AndList(a.Free),
			"pgha harden apply --rule updates-security").onNode()
	case len(a.Pending) > 0:
		return note("updates are available that unattended-upgrades leaves to pgha: "+api.AndList(a.Pending), "pgha upgrade postgres")
	}
	return verdict{}
}

func decideConfinement(_ *Observation, f *Facts) verdict {
	if f.Pgha.Config.Sandbox.Children == config.ChildrenUnconfined {
		return note("confinement is turned off in pgha.yml", "pgha help sandbox")
	}
	unconfined, missing := []string{}, []string{}
	classify := func(name string, s *confine.State) {
		switch {
		case s == nil || s.Level == confine.Full:
		case s.Level == confine.None:
			unconfined = append(unconfined, name)
		default:
			for _, m := range s.Missing {
				if !slices.Contains(missing, m) {
					missing = append(missing, m)
				}
			}
		}
	}
	for _, c := range f.Pgha.Report.Children {
		classify(c.Name, c.Confinement)
	}
	classify(api.PartPostgres, f.Pgha.Report.Postgres.Confinement)
	switch {
	case len(unconfined) > 0:
		return warn(api.AndList(unconfined)+" run without confinement", "pgha restart --rolling")
	case len(missing) > 0:
		return note("only partly confined: "+joinTruncated(missing), "pgha help sandbox")
	}
	return verdict{}
}
