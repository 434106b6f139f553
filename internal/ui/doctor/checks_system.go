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

// snapshotOld is when a node should have saved the cluster's state anew.
const snapshotOld = 50 * time.Hour

var systemChecks = []Check{
	{
		ID: "programs", Group: "system", Looks: "the programs that a node needs", needs: []string{srcPrograms}, data: true,
		Why:  "Without them the node goes on until the next restart, and not beyond.",
		Mend: "Install what is missing with apt install; pgha upgrade postgres brings all nodes to the same version.",
		node: func(_ *Observation, f *Facts) verdict {
			if len(f.Programs.Missing) == 0 {
				return verdict{}
			}
			return critical("packages are missing: "+list(f.Programs.Missing), "apt install "+strings.Join(f.Programs.Missing, " ")).on()
		},
	},
	{
		ID: "kept-packages", Group: "system", Looks: "that apt keeps the packages that the node runs on", needs: []string{srcPrograms}, data: true,
		Why:  "apt autoremove removes what nothing depends on: after an upgrade of Debian, the PostgreSQL that the cluster runs on.",
		Mend: "apt-mark manual PACKAGE has apt keep it; pgha does so when it starts. apt purge '~o' takes it all the same: pgha help os-update.",
		node: func(_ *Observation, f *Facts) verdict {
			if len(f.Programs.Unwanted) == 0 {
				return verdict{}
			}
			return warn("apt autoremove may remove "+list(f.Programs.Unwanted), "apt-mark manual "+strings.Join(f.Programs.Unwanted, " ")).on()
		},
	},
	{
		ID: "postgres-updates", Group: "system", Looks: "that PostgreSQL still gets updates", needs: []string{srcPrograms}, data: true,
		Why:  "The next release of Debian has the next major version alone: the one that the cluster runs stays as it is, with all faults that are found in it.",
		Mend: "pgha upgrade postgres adds the release that it is of to apt's sources, for what no other source has, and brings the updates.",
		node: func(_ *Observation, f *Facts) verdict {
			if f.Programs.Former == "" {
				return verdict{}
			}
			return warn(fmt.Sprintf("PostgreSQL %s gets no updates any more: it is of %s, which apt does not know here", f.Programs.Versions[api.PartPostgres], f.Programs.Former), "pgha upgrade postgres").on()
		},
	},
	{
		ID: "time-zones", Group: "system", Looks: "that PostgreSQL knows the old names of time zones, too", needs: []string{srcPrograms}, data: true,
		Why: "Debian 13 has them in a package of its own. Clients that ask for one are refused, as Java's where its zone is Asia/Calcutta, " +
			"and PostgreSQL does not start with one in its settings.",
		Mend: "apt install " + host.ZonesPackage + ". Nothing has to be restarted.",
		node: func(_ *Observation, f *Facts) verdict {
			if !f.Programs.NoOldZones {
				return verdict{}
			}
			return warn("it has no old names of time zones, as US/Pacific", "apt install "+host.ZonesPackage).on()
		},
	},
	{
		ID: "versions", Group: "system", Looks: "the same PostgreSQL, Patroni, HAProxy and pgBackRest on both data nodes", needs: []string{srcPrograms},
		Why:     "After a failover another version serves: with other faults, and other plans.",
		Mend:    "pgha upgrade postgres, which does one node after the other. Where the hosts run different releases of Debian, bring the other one to the newer: pgha help os-update.",
		cluster: decideVersions,
	},
	{
		ID: "replaced", Group: "system", Looks: "programs that were updated on disk and not restarted", needs: []string{srcPgha}, data: true,
		Why:  "The old program runs, with what was fixed in the new one.",
		Mend: "pgha upgrade postgres starts the new ones, the primary last.",
		node: func(_ *Observation, f *Facts) verdict {
			var parts []string
			for _, p := range f.Pgha.Report.RestartPending {
				parts = append(parts, p.Part)
			}
			if len(parts) == 0 {
				return verdict{}
			}
			return warn("new versions are on disk and the old ones run: "+list(parts), "pgha upgrade postgres")
		},
	},
	{
		ID: "upgrade", Group: "system", Looks: "upgrades of pgha that have failed", needs: []string{srcPgha},
		Why:  "The node went back to the version before.",
		Mend: "pgha logs says why the new version did not prove itself; then run pgha upgrade again.",
		node: func(_ *Observation, f *Facts) verdict {
			if u := f.Pgha.Report.Upgrade; u != nil && u.Failed != "" {
				return warn(fmt.Sprintf("pgha %s did not prove itself, %s runs again: %s", u.Version, u.From, u.Failed), "pgha logs").on()
			}
			return verdict{}
		},
	},
	{
		ID: "automatic-updates", Group: "system", Looks: "that unattended-upgrades leaves the cluster's packages and reboots alone", needs: []string{srcApt},
		Why:  "It works on all hosts in the same night: two that reboot at once are an outage.",
		Mend: "pgha harden apply --rule updates-security has it install Debian's security updates only, without the cluster's packages and without reboots. In a file of your own: Unattended-Upgrade::Automatic-Reboot \"false\".",
		node: func(_ *Observation, f *Facts) verdict { return decideApt(f.Apt) },
	},
	{
		ID: "needrestart", Group: "system", Looks: "that needrestart leaves pgha alone", needs: []string{srcUnit},
		Why:  "It restarts services after updates by itself, pgha too.",
		Mend: "Restart the daemon, which writes needrestart's exception again: systemctl restart pgha.",
		node: func(_ *Observation, f *Facts) verdict {
			if !f.Unit.Needrestart {
				return verdict{}
			}
			return warn("needrestart may restart pgha after an update", "systemctl restart pgha").on()
		},
	},
	{
		ID: "remove-ipc", Group: "system", Looks: "that logind leaves PostgreSQL its shared memory", needs: []string{srcUnit}, data: true,
		Why:  "The user postgres is no system user here: when its last login ends, logind removes its shared memory, and parallel queries fail.",
		Mend: "Put RemoveIPC=no below [Login] into /etc/systemd/logind.conf, then systemctl restart systemd-logind.",
		node: func(_ *Observation, f *Facts) verdict {
			if !f.Unit.RemovesIPC {
				return verdict{}
			}
			return warn("logind removes PostgreSQL's shared memory when a login of postgres ends", "set RemoveIPC=no in /etc/systemd/logind.conf, then systemctl restart systemd-logind").on()
		},
	},
	{
		ID: "unit", Group: "system", Looks: "that systemd starts pgha at boot and need not restart it", needs: []string{srcUnit},
		Why:  "A node that does not start at boot is missing after the next power cut.",
		Mend: "systemctl enable pgha; journalctl -u pgha says why it was restarted. Its program has to lie where it stays, as /usr/local/bin/pgha.",
		node: func(_ *Observation, f *Facts) verdict { return decideUnit(f.Unit) },
	},
	{
		ID: "unit-changes", Group: "system", Looks: "changes to the unit",
		Why:   "A drop-in can widen or narrow what pgha may do, and stays when pgha is upgraded.",
		Mend:  "systemctl cat pgha shows them; systemctl revert pgha takes them out.",
		needs: []string{srcUnit},
		node: func(_ *Observation, f *Facts) verdict {
			switch {
			case f.Unit.State.NeedReload:
				return warn("the unit was changed on disk, and systemd has not read it", "systemctl daemon-reload").on()
			case len(f.Unit.State.DropIns) > 0:
				return note("the unit is changed by "+list(f.Unit.State.DropIns), "systemctl cat pgha").on()
			}
			return verdict{}
		},
	},
	{
		ID: "other-services", Group: "system", Looks: "the distribution's own PostgreSQL, Patroni, HAProxy and etcd services", needs: []string{srcUnit},
		Why:  "They take the ports of the cluster's, or start a second server on its data.",
		Mend: "systemctl disable --now SERVICE, on that node.",
		node: func(_ *Observation, f *Facts) verdict {
			if len(f.Unit.Competing) == 0 {
				return verdict{}
			}
			return warn("services of the distribution run or start at boot: "+list(f.Unit.Competing), "systemctl disable --now "+strings.Join(f.Unit.Competing, " ")).on()
		},
	},
	{
		ID: "confinement", Group: "system", Looks: "that Patroni, PostgreSQL and HAProxy are confined", needs: []string{srcPgha}, data: true,
		Why:  "Who breaks into one of them should not have the host.",
		Mend: "They are confined when they start: pgha restart --rolling. pgha help sandbox says what a kernel must have for it.",
		node: decideConfinement,
	},
	{
		ID: checkConfig, Group: "system", Looks: "that the daemon has read pgha.yml as it is", needs: []string{srcFiles, srcPgha},
		Why:  "What was changed comes into force at the next start, which may be at night; an error in it keeps pgha from starting.",
		Mend: "systemctl restart pgha: PostgreSQL and its sessions go on.",
		node: func(_ *Observation, f *Facts) verdict {
			switch {
			case f.Files.ConfigError != "":
				return critical("pgha could not start again: "+f.Files.ConfigError, "put the file right").on()
			case f.Files.ConfigChanged:
				return warn("pgha.yml was changed since pgha has read it", "systemctl restart pgha").on()
			}
			return verdict{}
		},
	},
	{
		ID: "hardening", Group: "system", Looks: "what pgha harden has set, if it has", needs: []string{srcHarden},
		Why:  "Somebody has changed what an audit relies on.",
		Mend: "pgha harden check shows the rules; pgha harden apply puts them back in force.",
		node: func(_ *Observation, f *Facts) verdict {
			if len(f.Drift) == 0 {
				return verdict{}
			}
			return warn("changed since pgha harden: "+some(f.Drift), "pgha harden check").on()
		},
	},
	{
		ID: "leftovers", Group: "system", Looks: "old data directories", needs: []string{srcFiles},
		Why:  "Old data takes space. After an asynchronous or forced failover it may be the only copy of lost commits: see pgha events.",
		Mend: "Read any lost commits before you delete the directories: pgha help reinit.",
		node: func(_ *Observation, f *Facts) verdict {
			if len(f.Files.Aside) == 0 {
				return verdict{}
			}
			return note("old data is still there: "+some(f.Files.Aside), "rm -r, unless pgha events says that it holds lost commits").on()
		},
	},
	{
		ID: "snapshots", Group: "system", Looks: "that the cluster's state is saved every day", needs: []string{srcFiles, srcPgha},
		Why:  "With it a cluster that has lost its majority is begun again.",
		Mend: "pgha snapshot save makes one now; pgha logs says why the daily one is missing.",
		node: func(o *Observation, f *Facts) verdict {
			if o.At.Sub(f.Pgha.Report.Started) < snapshotOld || o.At.Sub(f.Files.Snapshot) < snapshotOld {
				return verdict{}
			}
			return warn("the cluster's state was not saved for two days", "pgha snapshot save").on()
		},
	},
	{
		ID: "join-tokens", Group: "system", Looks: "join tokens that nobody has used", needs: []string{srcPgha},
		Why:  "While one is valid, everybody may speak to the port of pgha's API, and who has the token may join.",
		Mend: "pgha token list, then pgha token revoke ID.",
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
	for _, program := range []string{api.PartPostgres, api.PartPatroni, api.PartHAProxy, partBackups} {
		if m := o.Status.Major; program == api.PartPostgres && m != nil && !m.Done {
			continue // one node after the other changes its major version, and status tells how far it is
		}
		by := map[string][]string{}
		for _, f := range o.nodes() {
			name := f.Node
			if v := f.Programs.Versions[program]; v != "" {
				by[v] = append(by[v], name)
			}
		}
		if len(by) > 1 {
			vs = append(vs, warn("different versions of "+program+" are installed: "+versions(by), "pgha upgrade postgres"))
		}
	}
	return all(vs...)
}

func decideApt(a Apt) verdict {
	switch {
	case !a.Unattended:
	case a.Reboots:
		return warn("unattended-upgrades reboots this host by itself, perhaps together with the others", "pgha harden apply --rule updates-security").on()
	case len(a.Free) > 0:
		return note("unattended-upgrades updates packages of the cluster by itself: "+list(a.Free), "pgha harden apply --rule updates-security").on()
	}
	return verdict{}
}

// restartsMany are so many that something is wrong.
const restartsMany = 3

func decideUnit(u Unit) verdict {
	switch {
	case u.None:
		return verdict{} // somebody else starts it
	case u.State.Lost != "":
		return critical(fmt.Sprintf("pgha cannot start again: its unit runs %s, which %s", u.State.Program, u.State.Lost), program(u.State)).on()
	case u.State.LoadState == "not-found":
		return warn("there is no unit: pgha does not start at boot", "put pgha.service back (pgha upgrade writes it), or start pgha run by other means").on()
	case u.State.UnitFileState != "enabled":
		return warn("pgha does not start at boot: its unit is "+u.State.UnitFileState, "systemctl enable pgha").on()
	case u.State.Restarts >= restartsMany:
		return warn(fmt.Sprintf("systemd had to restart pgha %d times since it was started by hand", u.State.Restarts), "journalctl -u pgha").on()
	}
	return verdict{}
}

// program says how the unit gets a program that it can start.
func program(s systemd.UnitState) string {
	if systemd.Passing(s.Program) || systemd.Hidden(s.Program) {
		return "copy pgha to /usr/local/bin, name that in ExecStart= of " + systemd.UnitPath + ", then systemctl daemon-reload"
	}
	return "put pgha back there"
}

func decideConfinement(_ *Observation, f *Facts) verdict {
	if f.Pgha.Config.Sandbox.Children == config.ChildrenFree {
		return note("confinement is turned off in pgha.yml", "pgha help sandbox")
	}
	none, missing := []string{}, []string{}
	look := func(name string, s *confine.State) {
		switch {
		case s == nil || s.Level == confine.Full:
		case s.Level == confine.None:
			none = append(none, name)
		default:
			for _, m := range s.Missing {
				if !slices.Contains(missing, m) {
					missing = append(missing, m)
				}
			}
		}
	}
	for _, c := range f.Pgha.Report.Children {
		look(c.Name, c.Confinement)
	}
	look(api.PartPostgres, f.Pgha.Report.Postgres.Confinement)
	switch {
	case len(none) > 0:
		return warn(list(none)+" run without confinement", "pgha restart --rolling")
	case len(missing) > 0:
		return note("confined in part: "+some(missing), "pgha help sandbox")
	}
	return verdict{}
}
