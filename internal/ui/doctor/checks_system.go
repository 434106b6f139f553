package doctor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/model/config"
	"pgha/supervisor/confine"
	"pgha/systemd"
)

// maxSnapshotAge is the age at which the daily snapshot of the cluster state is overdue.
const maxSnapshotAge = 50 * time.Hour

var systemChecks = []Check{
	{
		ID: "programs", Group: "system", Subject: "the programs that a node needs", needs: []string{srcPrograms}, dataOnly: true,
		Impact: "Without them the node goes on until the next restart, and not beyond.",
		Remedy: "Install what is missing with apt install; pgha upgrade postgres brings all nodes to the same version.",
		node: func(_ *Observation, f *Facts) verdict {
			if len(f.Programs.Missing) == 0 {
				return verdict{}
			}
			return critical("packages are missing: "+joinNames(f.Programs.Missing),
				"apt install "+strings.Join(f.Programs.Missing, " ")).onNode()
		},
	},
	{
		ID: "kept-packages", Group: "system", Subject: "that apt keeps the packages that the node runs on",
		needs: []string{srcPrograms}, dataOnly: true,
		Impact: "apt autoremove removes what nothing depends on: after an upgrade of Debian, the PostgreSQL that the cluster runs on.",
		Remedy: "apt-mark manual PACKAGE has apt keep it; pgha does so when it starts. apt purge '~o' takes it all the same: pgha help os-update.",
		node: func(_ *Observation, f *Facts) verdict {
			if len(f.Programs.Unwanted) == 0 {
				return verdict{}
			}
			return warn("apt autoremove may remove "+joinNames(f.Programs.Unwanted),
				"apt-mark manual "+strings.Join(f.Programs.Unwanted, " ")).onNode()
		},
	},
	{
		ID: "postgres-updates", Group: "system", Subject: "that PostgreSQL still gets updates",
		needs: []string{srcPrograms}, dataOnly: true,
		Impact: "The next release of Debian has the next major version alone: the one that the cluster runs stays as it is, with all faults that are found in it.",
		Remedy: "pgha upgrade postgres adds the release that it is of to apt's sources, for what no other source has, and brings the updates.",
		node: func(_ *Observation, f *Facts) verdict {
			if f.Programs.Former == "" {
				return verdict{}
			}
			return warn(fmt.Sprintf("PostgreSQL %s gets no updates any more: it is of %s, which apt does not know here",
				f.Programs.Versions[api.PartPostgres], f.Programs.Former), "pgha upgrade postgres").onNode()
		},
	},
	{
		ID: "time-zones", Group: "system", Subject: "that PostgreSQL knows the old names of time zones, too",
		needs: []string{srcPrograms}, dataOnly: true,
		Impact: "Debian 13 has them in a package of its own. Clients that ask for one are refused, as Java's where its zone is Asia/Calcutta, " +
			"and PostgreSQL does not start with one in its settings.",
		Remedy: "apt install " + host.LegacyZonesPackage + ". Nothing has to be restarted.",
		node: func(_ *Observation, f *Facts) verdict {
			if !f.Programs.NoOldZones {
				return verdict{}
			}
			return warn("it has no old names of time zones, as US/Pacific", "apt install "+host.LegacyZonesPackage).onNode()
		},
	},
	{
		ID: "versions", Group: "system", Subject: "the same PostgreSQL, Patroni, HAProxy and pgBackRest on both data nodes",
		needs:   []string{srcPrograms},
		Impact:  "After a failover another version serves: with other faults, and other plans.",
		Remedy:  "pgha upgrade postgres, which does one node after the other. Where the hosts run different releases of Debian, bring the other one to the newer: pgha help os-update.",
		cluster: decideVersions,
	},
	{
		ID: "replaced", Group: "system", Subject: "programs that were updated on disk and not restarted",
		needs: []string{srcPgha}, dataOnly: true,
		Impact: "The old program runs, with what was fixed in the new one.",
		Remedy: "pgha upgrade postgres starts the new ones, the primary last.",
		node: func(_ *Observation, f *Facts) verdict {
			var parts []string
			for _, p := range f.Pgha.Report.RestartPending {
				parts = append(parts, p.Part)
			}
			if len(parts) == 0 {
				return verdict{}
			}
			return warn("new versions are on disk and the old ones run: "+joinNames(parts), "pgha upgrade postgres")
		},
	},
	{
		ID: "upgrade", Group: "system", Subject: "upgrades of pgha that have failed", needs: []string{srcPgha},
		Impact: "The node went back to the version before.",
		Remedy: "pgha logs says why the new version did not prove itself; then run pgha upgrade again.",
		node: func(_ *Observation, f *Facts) verdict {
			if u := f.Pgha.Report.Upgrade; u != nil && u.Failed != "" {
				return warn(fmt.Sprintf("pgha %s did not prove itself, %s runs again: %s", u.Version, u.From, u.Failed),
					"pgha logs").onNode()
			}
			return verdict{}
		},
	},
	{
		ID: "automatic-updates", Group: "system", Subject: "that unattended-upgrades leaves the cluster's packages and reboots alone",
		needs:  []string{srcApt},
		Impact: "It works on all hosts in the same night: two that reboot at once are an outage.",
		Remedy: "pgha harden apply --rule updates-security has it install Debian's security updates only, without the cluster's packages and without reboots. In a file of your own: Unattended-Upgrade::Automatic-Reboot \"false\".",
		node:   func(_ *Observation, f *Facts) verdict { return decideApt(f.Apt) },
	},
	{
		ID: "needrestart", Group: "system", Subject: "that needrestart leaves pgha alone", needs: []string{srcUnit},
		Impact: "It restarts services after updates by itself, pgha too.",
		Remedy: "Restart the daemon, which writes needrestart's exception again: systemctl restart pgha.",
		node: func(_ *Observation, f *Facts) verdict {
			if !f.Unit.Needrestart {
				return verdict{}
			}
			return warn("needrestart may restart pgha after an update", "systemctl restart pgha").onNode()
		},
	},
	{
		ID: "remove-ipc", Group: "system", Subject: "that logind leaves PostgreSQL its shared memory",
		needs: []string{srcUnit}, dataOnly: true,
		Impact: "The user postgres is no system user here: when its last login ends, logind removes its shared memory, and parallel queries fail.",
		Remedy: "Put RemoveIPC=no below [Login] into /etc/systemd/logind.conf, then systemctl restart systemd-logind.",
		node: func(_ *Observation, f *Facts) verdict {
			if !f.Unit.RemovesIPC {
				return verdict{}
			}
			return warn("logind removes PostgreSQL's shared memory when a login of postgres ends",
				"set RemoveIPC=no in /etc/systemd/logind.conf, then systemctl restart systemd-logind").onNode()
		},
	},
	{
		ID: "unit", Group: "system", Subject: "that systemd starts pgha at boot and need not restart it", needs: []string{srcUnit},
		Impact: "A node that does not start at boot is missing after the next power cut.",
		Remedy: "systemctl enable pgha; journalctl -u pgha says why it was restarted. Its program has to lie where it stays, as /usr/local/bin/pgha.",
		node:   func(_ *Observation, f *Facts) verdict { return decideUnit(f.Unit) },
	},
	{
		ID: "unit-changes", Group: "system", Subject: "changes to the unit",
		Impact: "A drop-in can widen or narrow what pgha may do, and stays when pgha is upgraded.",
		Remedy: "systemctl cat pgha shows them; systemctl revert pgha takes them out.",
		needs:  []string{srcUnit},
		node: func(_ *Observation, f *Facts) verdict {
			switch {
			case f.Unit.State.NeedReload:
				return warn("the unit was changed on disk, and systemd has not read it", "systemctl daemon-reload").onNode()
			case len(f.Unit.State.DropIns) > 0:
				return note("the unit is changed by "+joinNames(f.Unit.State.DropIns), "systemctl cat pgha").onNode()
			}
			return verdict{}
		},
	},
	{
		ID: "other-services", Group: "system", Subject: "the distribution's own PostgreSQL, Patroni, HAProxy and etcd services",
		needs:  []string{srcUnit},
		Impact: "They take the ports of the cluster's, or start a second server on its data.",
		Remedy: "systemctl disable --now SERVICE, on that node.",
		node: func(_ *Observation, f *Facts) verdict {
			if len(f.Unit.Competing) == 0 {
				return verdict{}
			}
			return warn("services of the distribution run or start at boot: "+joinNames(f.Unit.Competing),
				"systemctl disable --now "+strings.Join(f.Unit.Competing, " ")).onNode()
		},
	},
	{
		ID: "confinement", Group: "system", Subject: "that Patroni, PostgreSQL and HAProxy are confined",
		needs: []string{srcPgha}, dataOnly: true,
		Impact: "Who breaks into one of them should not have the host.",
		Remedy: "They are confined when they start: pgha restart --rolling. pgha help sandbox says what a kernel must have for it.",
		node:   decideConfinement,
	},
	{
		ID: checkConfig, Group: "system", Subject: "that the daemon has read pgha.yml as it is", needs: []string{srcFiles, srcPgha},
		Impact: "What was changed comes into force at the next start, which may be at night; an error in it keeps pgha from starting.",
		Remedy: "systemctl restart pgha: PostgreSQL and its sessions go on.",
		node: func(_ *Observation, f *Facts) verdict {
			switch {
			case f.Files.ConfigError != "":
				return critical("pgha could not start again: "+f.Files.ConfigError, "put the file right").onNode()
			case f.Files.ConfigChanged:
				return warn("pgha.yml was changed since pgha has read it", "systemctl restart pgha").onNode()
			}
			return verdict{}
		},
	},
	{
		ID: "hardening", Group: "system", Subject: "what pgha harden has set, if it has", needs: []string{srcHarden},
		Impact: "Somebody has changed what an audit relies on.",
		Remedy: "pgha harden check shows the rules; pgha harden apply puts them back in force.",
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
		Remedy: "Read any lost commits before you delete the directories: pgha help reinit.",
		node: func(_ *Observation, f *Facts) verdict {
			if len(f.Files.Aside) == 0 {
				return verdict{}
			}
			return note("old data is still there: "+joinTruncated(f.Files.Aside),
				"rm -r, unless pgha events says that it holds lost commits").onNode()
		},
	},
	{
		ID: "snapshots", Group: "system", Subject: "that the cluster's state is saved every day", needs: []string{srcFiles, srcPgha},
		Impact: "With it a cluster that has lost its majority is begun again.",
		Remedy: "pgha snapshot save makes one now; pgha logs says why the daily one is missing.",
		node: func(o *Observation, f *Facts) verdict {
			if o.At.Sub(f.Pgha.Report.Started) < maxSnapshotAge || o.At.Sub(f.Files.Snapshot) < maxSnapshotAge {
				return verdict{}
			}
			return warn("the cluster's state was not saved for two days", "pgha snapshot save").onNode()
		},
	},
	{
		ID: "join-tokens", Group: "system", Subject: "join tokens that nobody has used", needs: []string{srcPgha},
		Impact: "While one is valid, everybody may speak to the port of pgha's API, and who has the token may join.",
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
		if m := o.Status.Major; program == api.PartPostgres && m != nil && !m.Done {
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
		return warn("unattended-upgrades reboots this host by itself, perhaps together with the others",
			"pgha harden apply --rule updates-security").onNode()
	case len(a.Free) > 0:
		return note("unattended-upgrades updates packages of the cluster by itself: "+joinNames(a.Free),
			"pgha harden apply --rule updates-security").onNode()
	}
	return verdict{}
}

// restartThreshold is the number of automatic restarts that causes a warning.
const restartThreshold = 3

func decideUnit(u Unit) verdict {
	switch {
	case u.None:
		return verdict{} // not managed by systemd
	case u.State.Lost != "":
		return critical(fmt.Sprintf("pgha cannot start again: its unit runs %s, which %s", u.State.Program, u.State.Lost),
			executableRemedy(u.State)).onNode()
	case u.State.LoadState == "not-found":
		return warn("there is no unit: pgha does not start at boot",
			"put pgha.service back (pgha upgrade writes it), or start pgha run by other means").onNode()
	case u.State.UnitFileState != "enabled":
		return warn("pgha does not start at boot: its unit is "+u.State.UnitFileState, "systemctl enable pgha").onNode()
	case u.State.Restarts >= restartThreshold:
		return warn(fmt.Sprintf("systemd had to restart pgha %d times since it was started by hand", u.State.Restarts),
			"journalctl -u pgha").onNode()
	}
	return verdict{}
}

// executableRemedy returns the advice for a unit whose executable cannot be started.
func executableRemedy(s systemd.UnitState) string {
	if systemd.Passing(s.Program) || systemd.Hidden(s.Program) {
		return "copy pgha to /usr/local/bin, name that in ExecStart= of " + systemd.UnitPath + ", then systemctl daemon-reload"
	}
	return "put pgha back there"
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
		return warn(joinNames(unconfined)+" run without confinement", "pgha restart --rolling")
	case len(missing) > 0:
		return note("confined in part: "+joinTruncated(missing), "pgha help sandbox")
	}
	return verdict{}
}
