package doctor

import (
	"net/netip"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
	"pgha/internal/pg/haproxy"
	"pgha/supervisor/confine"
	"pgha/systemd"
)

var now = time.Date(2026, 3, 4, 3, 0, 0, 0, time.UTC)

// healthyCluster returns an observation of the primary n1, the replica n2 and the witness w.
func healthyCluster() *Observation {
	o := &Observation{
		At: now, LocalNode: "n1", Cluster: "main", Nodes: map[string]*Facts{}, NodeErrors: map[string]string{},
		Status: api.Status{
			Cluster: "main", ClusterID: "3b218c22-2220-4f69-a669-67b8067e5aab", SeenBy: "n1", Leader: "n1", At: now,
			Promise: api.Promise{Mode: "sync", Holds: true},
		},
	}
	for i, name := range []string{"n1", "n2", "w"} {
		m := cluster.Member{Name: name, Role: cluster.RoleData,
			Addr: netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)}), Ports: cluster.DefaultPorts()}
		s := api.MemberStatus{Name: name, Role: m.Role, Addr: m.Addr, Reachable: true, Etcd: "voter",
			Version: "1.0.0", Postgres: "replica", State: "streaming", Timeline: 3}
		if name == "w" {
			m.Role = cluster.RoleWitness
			s.Role, s.Postgres, s.State, s.Timeline = m.Role, "", "", 0
		}
		o.Members, o.Status.Members = append(o.Members, m), append(o.Status.Members, s)
	}
	o.Status.Members[0].Postgres, o.Status.Members[0].State = "primary", "running"
	for _, m := range o.Members {
		o.Nodes[m.Name] = healthyNode(o, m)
	}
	return o
}

func healthyNode(o *Observation, m cluster.Member) *Facts {
	settings := cluster.Settings{Profile: "fast", Bypass: true}
	f := &Facts{Node: m.Name, Role: m.Role, At: now, Unread: map[string]string{}}
	f.Pgha = api.Vitals{
		Config: config.Default(), Members: o.Members, Settings: settings, Patroni: []string{"n1", "n2"},
		Etcd: api.EtcdStatus{HasLeader: true, DBInUse: mib},
		Report: api.Report{
			Name: m.Name, Role: m.Role, Version: "1.0.0", Started: now.Add(-time.Hour),
		},
	}
	for i, other := range o.Members {
		f.Pgha.Etcd.Members = append(f.Pgha.Etcd.Members, api.EtcdMember{ID: uint64(i + 1), Name: other.Name, PeerURL: other.PeerURL()})
		if other.Name == m.Name {
			continue
		}
		f.Reached = append(f.Reached,
			Probe{Member: other.Name, Port: 8432, What: serviceAPI, Trip: time.Millisecond, Clocked: true, Offset: 3 * time.Millisecond},
			Probe{Member: other.Name, Port: 2380, What: serviceEtcd})
		if m.Role == cluster.RoleData && other.Role == cluster.RoleData {
			f.Reached = append(f.Reached, Probe{Member: other.Name, Port: 8008, What: servicePatroni},
				Probe{Member: other.Name, Port: 5442, What: servicePostgres})
		}
	}
	id := cluster.Identity{ID: o.Status.ClusterID, Name: o.Cluster}
	f.Trusted = []api.CAReport{{Fingerprint: "c0ffee", NotAfter: now.AddDate(9, 0, 0)}}
	for role, spec := range cluster.LeafSpecs(id, m, o.Members, settings) {
		names := slices.Clone(spec.DNSNames)
		for _, ip := range spec.IPs {
			names = append(names, ip.String())
		}
		f.Certs = append(f.Certs, api.CertReport{Role: role, NotAfter: now.Add(pki.LeafLifetime / 2), Issuer: "c0ffee", Names: names})
	}
	f.Firewall = api.FirewallState{Node: m.Name, InSync: true, Settings: cluster.Firewall{Mode: config.FirewallPorts}}
	f.WAL = DiskLatency{Typical: 2 * time.Millisecond, Worst: 9 * time.Millisecond, Count: 1000, Slow: 1}
	f.Disks = []Disk{{Path: "/var/lib/pgha", What: "PostgreSQL, pgha, logs",
		Free: 60 * gib, Size: 100 * gib, Inodes: 1000, FreeInodes: 900}}
	f.Memory = Memory{Total: 8 * gib, Available: 5 * gib, SwapTotal: gib, SwapFree: gib}
	f.Kernel = Kernel{FilesOpen: 1000, FilesMax: 1000000, DaemonFiles: 1 << 20, Backlog: 4096, Load: 1.5, CPUs: 2}
	f.Clock.Synchronised = true
	f.Unit.State = systemd.UnitState{LoadState: "loaded", ActiveState: "active", UnitFileState: "enabled"}
	f.Files.Snapshot = now.Add(-time.Hour)
	if m.Role != cluster.RoleData {
		return f
	}
	r := &f.Pgha.Report
	full := &confine.State{Level: confine.Full}
	r.Children = []api.ChildReport{{Name: "patroni", State: "running", Confinement: full},
		{Name: "haproxy", State: "running", Confinement: full}}
	r.Postgres = api.PostgresReport{State: "streaming", Role: "replica", Confinement: full}
	r.Gate = &api.GateReport{Open: true, OpenAs: string(gate.ModeReplica)}
	f.Settings = Settings{HBALoaded: true, Memory: 8 * gib}
	f.Programs.Versions = map[string]string{api.PartPostgres: "15.15", api.PartPatroni: "3.0.2", api.PartHAProxy: "2.6.12"}
	f.Proxy = []ProxyServer{
		{Backend: haproxy.BackendReadWrite, Name: "n1", Up: true}, {Backend: haproxy.BackendReadWrite, Name: "n2"},
		{Backend: haproxy.BackendReadOnly, Name: "n1"}, {Backend: haproxy.BackendReadOnly, Name: "n2", Up: true},
	}
	f.Postgres = Postgres{
		Recovery: true, Connections: 20, MaxConnections: 197, XIDDatabase: "app", XIDAge: 1000,
		HBA: []HBALine{
			{1, "local", []string{"all"}, []string{"postgres"}, "", "", "peer"},
			{2, "hostssl", []string{"all"}, []string{"replicator"}, "all", "", "reject"},
			{3, "hostssl", []string{"all"}, []string{"all"}, "10.0.0.0", "255.255.255.0", "scram-sha-256"},
			{4, "host", []string{"all"}, []string{"all"}, "all", "", "reject"},
		},
	}
	if m.Name == "n1" {
		r.Postgres.Role, r.Postgres.State, r.Gate.OpenAs = "primary", "running", string(gate.ModeOwner)
		f.Postgres.Recovery = false
		f.Postgres.Slots = []Slot{{Name: "n2", Active: true}}
		f.Postgres.Standbys = []Standby{{Name: "n2", State: "streaming"}}
	}
	return f
}

// makeUnreachable simulates a stopped daemon if hostUp is true, and a lost host otherwise.
func (o *Observation) makeUnreachable(name string, hostUp bool) {
	o.Status.Next = append(o.Status.Next, api.NextStep{Text: "start the host " + name})
	delete(o.Nodes, name)
	o.NodeErrors[name] = "connection refused"
	for i := range o.Status.Members {
		if m := &o.Status.Members[i]; m.Name == name {
			m.Reachable, m.Postgres, m.State = false, "", ""
		}
	}
	for _, f := range o.Nodes {
		for i := range f.Reached {
			if r := &f.Reached[i]; r.Member == name && (!hostUp || r.What == serviceAPI || r.What == serviceEtcd) {
				r.Error, r.Clocked = "no answer", false
			}
		}
	}
}
