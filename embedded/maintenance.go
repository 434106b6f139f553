package embedded

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/storage/schema"
)

const (
	// Defragmentation pays when half the file is empty and the file is not
	// small: bbolt allocates 16 MiB at a time anyway.
	defragMinSize  = 32 << 20
	defragMinWaste = 0.5
	// fullThreshold is the fraction of the quota at which the database counts as full.
	fullThreshold = 0.9
	// maintenanceRetryInterval limits the attempts to shrink a database that stays full.
	maintenanceRetryInterval = time.Minute
)

// maintenanceObservation is a member's view of its database and the cluster's alarms.
type maintenanceObservation struct {
	alarms                  int // raised by any member
	isLeader                bool
	size, inUse, quota      int64
	defragDue               bool
	compacted, defragmented bool // done in this run
}

type maintenanceStep int

const (
	stepNone maintenanceStep = iota
	stepCompact
	stepDefragment
	stepDisarm
	stepStillFull
)

// decideMaintenance returns the next step to keep etcd writable. Any alarm blocks all writes in the cluster until it is disarmed
// with the ID of the member that raised it, which may be unreachable or removed. A member that is still full raises its alarm
// again on the next write.
//
//  1. A full database is compacted, then defragmented.
//  2. A half-empty database is defragmented when that is due.
//  3. The leader disarms all alarms, unless it is full itself.
//  4. A database that is still full holds only live data.
func decideMaintenance(o maintenanceObservation) maintenanceStep {
	full := float64(o.size) >= fullThreshold*float64(o.quota)
	switch {
	case full && !o.compacted:
		return stepCompact
	case (full || o.defragDue && isFragmented(o.size, o.inUse)) && !o.defragmented:
		return stepDefragment
	case full:
		return stepStillFull
	case o.alarms > 0 && o.isLeader:
		return stepDisarm
	default:
		return stepNone
	}
}

func isFragmented(size, inUse int64) bool {
	return size >= defragMinSize && float64(size-inUse) >= defragMinWaste*float64(size)
}

// Relieve keeps etcd writable; every member calls it about once a second. It frees space near the quota, disarms alarms, which
// block all writes, and returns the disarmed alarms. With defragDue, which callers set occasionally, it also defragments a
// half-empty database. It returns ErrFull if live data fills the quota.
func (s *Server) Relieve(ctx context.Context, defragDue bool) (disarmed []string, err error) {
	if err := s.checkRunning(); err != nil {
		return nil, fmt.Errorf("keep etcd writable: %w", err)
	}
	s.maintenanceMu.Lock()
	defer s.maintenanceMu.Unlock()
	o := maintenanceObservation{isLeader: s.es.Leader() == s.es.MemberID(), quota: s.cfg.QuotaBytes, defragDue: defragDue}
	if time.Since(s.stillFullAt) < maintenanceRetryInterval {
		o.compacted, o.defragmented = true, true
	}
	for {
		alarms, sizes := s.es.Alarms(), s.sizes()
		o.alarms, o.size, o.inUse = len(alarms), sizes.size, sizes.inUse
		switch decideMaintenance(o) {
		case stepNone:
			return nil, nil
		case stepCompact:
			o.compacted = true
			err = s.compact(ctx)
		case stepDefragment:
			o.defragmented = true
			err = s.Defragment(ctx)
		case stepDisarm:
			return s.disarm(ctx, alarms)
		case stepStillFull:
			if time.Since(s.stillFullAt) >= maintenanceRetryInterval {
				s.stillFullAt = time.Now()
			}
			return nil, fmt.Errorf("%w: %d of %d MiB are in use, and etcd rejects all writes at the limit; to double the quota, "+
				"run systemctl restart pgha on one node at a time", ErrFull, sizes.inUse>>20, s.cfg.QuotaBytes>>20)
		}
		if err != nil {
			return nil, err
		}
	}
}

// compact deletes superseded revisions on all members.
func (s *Server) compact(ctx context.Context) error {
	_, err := s.client.Compact(ctx, s.es.KV().Rev(), clientv3.WithCompactPhysical())
	if err != nil && !errors.Is(err, rpctypes.ErrCompacted) {
		return fmt.Errorf("compact etcd: %w", err)
	}
	return nil
}

func (s *Server) disarm(ctx context.Context, alarms []*pb.AlarmMember) (disarmed []string, err error) {
	for _, a := range alarms {
		member := "member " + memberIDString(a.GetMemberID())
		for _, m := range s.members() {
			if m.ID == a.GetMemberID() {
				member = m.label()
			}
		}
		// Bypass the client, which treats member ID 0 as all members.
		_, err := s.es.Alarm(ctx, &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, MemberID: a.GetMemberID(), Alarm: a.GetAlarm()})
		if err != nil {
			return disarmed, fmt.Errorf("disarm etcd alarm %s of %s: %w", a.GetAlarm(), member, err)
		}
		disarmed = append(disarmed, fmt.Sprintf("%s of %s", a.GetAlarm(), member))
	}
	return disarmed, nil
}

// effectiveQuota returns the larger of the configured quota and twice the existing database size. The quota should detect
// unbounded growth, not block writes permanently.
func effectiveQuota(cfg Config) int64 {
	if st, err := os.Stat(cfg.dbPath()); err == nil {
		return max(cfg.QuotaBytes, 2*st.Size())
	}
	return cfg.QuotaBytes
}

// dropAlarms deletes the alarms from a stopped member's database.
func dropAlarms(path string) (err error) {
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: lockTimeout})
	if err != nil {
		return fmt.Errorf("open etcd database: %w", err)
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	return db.Update(func(tx *bbolt.Tx) error {
		if tx.Bucket(schema.Alarm.Name()) == nil {
			return nil
		}
		return tx.DeleteBucket(schema.Alarm.Name()) // etcd recreates it
	})
}
