package recoverymodel

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"time"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/health"
	"pgha/internal/pg/patroni"
)

// Reports returns what the members that run say about themselves.
func (s State) Reports() map[string]api.Report {
	reports := map[string]api.Report{}
	for _, m := range s.Members {
		if m.power == on {
			reports[m.Name] = s.report(m)
		}
	}
	return reports
}

func (s State) report(m Member) api.Report {
	r := api.Report{Name: m.Name, Etcd: api.EtcdReport{State: node.EtcdRunning, MemberID: 1, HasLeader: s.HasQuorum()}}
	switch {
	case m.isFenced:
		r.OutOfService, r.Etcd = api.CodeDiskRolledBack, api.EtcdReport{State: "out of service"}
	case m.lacksEtcd:
		r.OutOfService, r.Etcd = api.CodeEtcdDataLost, api.EtcdReport{State: "etcd member lost its data"}
	}
	if m.IsWitness {
		return r
	}
	r.DataDir = m.dataDir()
	if s.Primary == "" {
		r.Repository = s.repository(m)
		if end := max(m.data, m.remainingWAL); end != noData && !m.isUnmounted {
			r.Repository.OwnWAL = gate.Position{Timeline: 1, LSN: uint64(end)}
			if r.Repository.State == api.RepositoryRestorable && end > s.archiveEnd(m) {
				r.Repository.Continued = r.Repository.OwnWAL
			}
		}
	}
	if !r.Etcd.HasLeader {
		r.Recovery = s.recoverySource(m)
		return r
	}
	r.Gate = &api.GateReport{Status: gate.Status{Owner: s.Last, Last: s.Last}}
	if m.hasData() {
		r.Postgres = api.PostgresReport{Role: api.Replica, Timeline: 1, LSN: uint64(m.data)}
		r.Gate.Behind = m.data < s.watermark && !m.isReverted
	}
	if m.cannotStart() {
		r.Postgres.Failure = "PANIC"
	}
	if m.Name == s.Primary {
		r.Postgres.Role, r.Gate.Open, r.Gate.OpenAs = api.Primary, true, string(gate.ModeOwner)
	}
	return r
}

func (m Member) dataDir() api.DataDir {
	switch {
	case m.isUnmounted:
		return api.DataDir{State: api.DataDirUnmounted, Path: "/data"}
	case m.lacks != "":
		return api.DataDir{State: api.DataDirBroken, Path: "/data", Lacks: m.lacks, Blocked: true}
	case m.data == noData && !m.cannotStart():
		return api.DataDir{State: api.DataDirMissing}
	}
	return api.DataDir{State: api.DataDirPresent}
}

func (s State) repository(m Member) api.Repository {
	switch {
	case s.Backups == Unreachable, s.Backups == UnreachableForGood:
		return api.Repository{State: api.RepositoryUnreachable}
	case s.archiveEnd(m) == noData:
		return api.Repository{State: api.RepositoryEmpty}
	}
	return api.Repository{State: api.RepositoryRestorable, Local: s.Backups == Local, Timeline: 1, LSN: uint64(s.archiveEnd(m))}
}

// recoverySource is the member's belief. One that has missed the last commits, or was reverted unnoticed, believes that it has all.
func (s State) recoverySource(m Member) api.RecoverySource {
	source := api.RecoverySource{Text: "examined", Snapshot: "/last.snap", NeedsSnapshot: m.lacksEtcd}
	if m.hasData() {
		isChecked := s.repository(m).State != api.RepositoryUnreachable
		source.Complete, source.Timeline, source.LSN = !m.isFenced && isChecked, 1, uint64(m.data)
	}
	if m.cannotStart() {
		source.Unusable = "its WAL is missing"
	}
	return source
}

// World returns the cluster's state in etcd.
func (s State) World() node.World {
	w := node.World{ViewReadAt: time.Now(), View: patroni.ClusterView{Leader: s.Primary, SystemID: "1"}}
	w.Settings.Strict, w.View.Sync.Leader = s.Strict, s.Last
	if s.Standby != "" {
		w.View.Sync.Standbys = []string{s.Standby}
	}
	for _, m := range s.Members {
		member := cluster.Member{Name: m.Name, Role: cluster.RoleData, State: cluster.StateMember}
		if m.IsWitness {
			member.Role = cluster.RoleWitness
		}
		if m.power != dropped {
			w.Members = append(w.Members, member)
		}
	}
	return w
}

// Status returns the real status on one member.
func (s State) Status(name string) api.Status { return s.evaluate(name, s.Reports()) }

func (s State) evaluate(name string, reports map[string]api.Report) api.Status {
	w := s.World()
	if !reports[name].Etcd.HasLeader {
		w = node.World{Members: w.Members}
	}
	etcdStatus := func(context.Context) (api.EtcdStatus, error) {
		if !s.member(name).votes() {
			return api.EtcdStatus{}, errors.New("etcd does not run")
		}
		status := api.EtcdStatus{HasLeader: s.HasQuorum()}
		for _, m := range w.Members {
			status.Members = append(status.Members, api.EtcdMember{Name: m.Name})
		}
		return status, nil
	}
	file := config.File{Name: name, Address: netip.MustParseAddr("127.0.0.1")}
	deps := node.Deps{Etcd: etcdStatus, Generation: func() uint64 { return 1 }}
	n := node.New(config.Paths{}, file, config.State{}, slog.New(slog.DiscardHandler), deps)
	return health.Evaluate(context.Background(), n, w, reports)
}
