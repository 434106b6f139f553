package health

import (
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/remedy"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/node"
)

// orphanMembers reports etcd members that belong to no node. They count as voters, which reduces fault tolerance.
func orphanMembers(roster []cluster.Member, members []api.EtcdMember) (out api.Conditions) {
	for _, e := range members {
		if !slices.ContainsFunc(roster, func(m cluster.Member) bool { return m.Name == e.Name || m.PeerURL() == e.PeerURL }) {
			id, message :=
				fmt.Sprintf("%x", e.ID), fmt.Sprintf("etcd has a member %q (%s) that is not a node of this cluster", e.Name, e.PeerURL)
			out = append(out, api.CodeEtcdOrphanMember.New(message, "pgha member remove "+id).About(id))
		}
	}
	return out
}

// caUrgentWindow is how long before the CA's expiry the cluster becomes degraded. An expired CA cannot be rotated, because no
// node would trust its successor.
const caUrgentWindow = 90 * 24 * time.Hour

// caExpiry reports the signing CA if its remaining lifetime is in [from, to).
func caExpiry(trusted []api.CAReport, now time.Time, from, to time.Duration) api.Conditions {
	if len(trusted) == 0 {
		return nil
	}
	at := trusted[0].NotAfter
	if left := max(0, at.Sub(now)); left < from || left >= to {
		return nil
	}
	message := "the CA expires on " + at.UTC().Format(time.DateOnly) + ", after which the nodes cannot connect to each other"
	return api.Conditions{api.CodeCAExpiring.New(message, "pgha rotate ca")}
}

// caNotes reports a CA rotation that is due or unfinished.
func caNotes(w node.World, trusted []api.CAReport, now time.Time) api.Conditions {
	if w.CA == nil || w.CA.Phase == cluster.CADone {
		if due := caExpiry(trusted, now, caUrgentWindow, pki.CARotationWindow); due != nil {
			due[0].Severity = api.SeverityNote
			return due
		}
	}
	if w.CA == nil {
		return nil
	}
	var behind []string
	for _, m := range w.Members {
		if w.Applied[m.Name].CA < w.CA.Step {
			behind = append(behind, m.Name)
		}
	}
	slices.Sort(behind)
	since := w.CA.At.Local().Format(time.DateTime)
	switch {
	case len(behind) > 0:
		message := fmt.Sprintf("the CA is being replaced (started %s), and the change is still pending on %s",
			since, strings.Join(behind, " and "))
		remedy := "nodes apply it automatically when they can (pgha rotate ca" + node.CAFlag(w.CA.Phase) + " waits for that)"
		return api.Conditions{api.CodeCARotating.New(message, remedy)}
	case w.CA.Phase != cluster.CADone:
		return api.Conditions{api.CodeCARotating.New("the CA is being replaced ("+node.DescribeCA(w.CA)+" since "+since+")",
			node.CANextStep(w.CA.Phase))}
	}
	return nil
}

// lostAddress reports a host that no longer has the node's address. Rejoining is advised only if another member is the
// primary: otherwise a reset may destroy the cluster.
func lostAddress(name string, own netip.Addr, have []net.Addr, others bool) api.Conditions {
	var now []string
	for _, a := range have {
		p, err := netip.ParsePrefix(a.String())
		if err != nil {
			continue
		}
		if p.Addr().Unmap() == own.Unmap() {
			return nil
		}
		if !p.Addr().IsLoopback() && !p.Addr().IsLinkLocalUnicast() {
			now = append(now, p.Addr().String())
		}
	}
	if len(now) == 0 { // as after a lease of DHCP has ended
		const reboot = "systemctl reboot"
		lost := api.CodeAddressLost.New(fmt.Sprintf("this host has no network address, but needs %s", own),
			"check its network configuration, which a restart applies again: "+reboot).On(name)
		lost.Command = reboot
		return api.Conditions{lost}
	}
	other := "; if all hosts have new ones: pgha help all-hosts-have-new-addresses; on a cloned VM: pgha help vm-backups"
	if others {
		other = ", or pgha reset and join again"
	}
	message := fmt.Sprintf("this host no longer has its cluster address %s (it has %s)", own, strings.Join(now, ", "))
	return api.Conditions{api.CodeAddressLost.New(message, "restore that address"+other).On(name)}
}

// maintenanceConditions returns a condition for each node in maintenance.
func maintenanceConditions(members []cluster.Member, now time.Time) (out api.Conditions) {
	for _, m := range members {
		if mt := m.Maintenance; mt != nil {
			message := fmt.Sprintf("%s is in maintenance, for %s so far (%s%s)",
				m.Name, api.Age(now.Sub(mt.Since)), mt.By, api.Because(mt.Reason))
			out = append(out, api.CodeMaintenance.New(message, "pgha maintenance leave "+m.Name).On(m.Name))
		}
	}
	return out
}

// uninspectedDatabases reports databases whose dependencies are unknown. It is a note, as a very large one may stay so.
func uninspectedDatabases(members []api.MemberStatus) (out api.Conditions) {
	for _, m := range members {
		if n := len(m.Silent); n > 0 {
			more := ""
			if n > 1 {
				more = fmt.Sprintf(" and %d more", n-1)
			}
			message := m.Name + ": database " + m.Silent[0] + more +
				": the check for missing extensions and locales keeps failing"
			out = append(out, api.CodeDatabaseUninspected.New(message, "pgha logs postgres").On(m.Name))
		}
	}
	return out
}

// invalidDatabases reports the first database that an interrupted DROP DATABASE has left. It is a note, as it only takes space.
func invalidDatabases(primary *api.Evidence) api.Conditions {
	if primary == nil || len(primary.InvalidDatabases) == 0 {
		return nil
	}
	name := primary.InvalidDatabases[0]
	message := "database " + name + " is invalid, because DROP DATABASE was interrupted"
	remedy := "pgha db drop " + remedy.Quote(name)
	return api.Conditions{api.CodeDatabaseInvalid.New(api.Printable(message), api.Printable(remedy))}
}

// pendingRestarts reports changes that wait for a restart. They are notes, as the cluster works as before meanwhile.
func pendingRestarts(members []api.MemberStatus) api.Conditions {
	programs, settings := map[string]string{}, map[string]string{}
	for _, m := range members {
		var parts []string
		for _, p := range m.RestartPending {
			parts = append(parts, p.Part)
		}
		if len(parts) > 0 {
			programs[m.Name] = m.Name + api.Paren(strings.Join(parts, ", "))
		}
		if m.SettingsPending {
			settings[m.Name] = m.Name
		}
	}
	// Each node gets a condition, and all share one line.
	perNode := func(code api.Code, where map[string]string, format, remedy string) (out api.Conditions) {
		line := fmt.Sprintf(format, strings.Join(slices.Sorted(maps.Values(where)), " and ")) + ": " + remedy
		for _, name := range slices.Sorted(maps.Keys(where)) {
			out = append(out, code.New(fmt.Sprintf(format, where[name]), remedy).On(name).ShownAs(line))
		}
		return out
	}
	return slices.Concat(installedVersionsToDo(members),
		perNode(api.CodePackagesPending, programs, "new versions are installed on %s, but the old ones are still running",
			"pgha upgrade postgres"),
		perNode(api.CodeSettingsPending, settings, "changed settings need a restart of PostgreSQL on %s",
			"pgha restart --rolling --pending"))
}

// keptData reports the directories that may have data which the primary lacks. They are notes, as the nodes have new copies.
func keptData(members []api.MemberStatus) (out api.Conditions) {
	remedy := "do not delete it while there is no primary (pgha help kept-data)"
	if slices.ContainsFunc(members, func(m api.MemberStatus) bool { return m.Reachable && m.Postgres == api.Primary }) {
		remedy = "save what you need, and then delete it (pgha help kept-data)"
	}
	for _, m := range members {
		if m.DataDir.Kept != "" {
			message := m.Name + " keeps data that the primary may lack in " + api.Printable(m.DataDir.Kept)
			out = append(out, api.CodeDataKept.New(message, remedy).On(m.Name))
		}
	}
	return out
}
