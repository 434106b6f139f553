package embedded

import (
	"path/filepath"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/internal/base/snapfile"
	"pgha/tests/kit/must"
)

func TestDecideMaintenance(t *testing.T) {
	const quota = 256 << 20
	tests := []struct {
		name string
		o    maintenanceObservation
		want maintenanceStep
	}{
		{"nothing to do", maintenanceObservation{size: 16 << 20, inUse: 1 << 20, isLeader: true, defragDue: true}, stepNone},
		{"an alarm of whomever", maintenanceObservation{alarms: 1, isLeader: true, size: 16 << 20}, stepDisarm},
		{"one member disarms", maintenanceObservation{alarms: 2, size: 16 << 20}, stepNone},
		{"full, with an alarm", maintenanceObservation{alarms: 1, isLeader: true, size: quota, inUse: quota}, stepCompact},
		{"nearly full, before there is one", maintenanceObservation{size: 240 << 20, inUse: 230 << 20}, stepCompact},
		{"compacted", maintenanceObservation{alarms: 1, isLeader: true, size: quota, inUse: 1 << 20, compacted: true}, stepDefragment},
		{"with room again", maintenanceObservation{alarms: 1, isLeader: true, size: 16 << 20, compacted: true, defragmented: true},
			stepDisarm},
		{"full of what is in use", maintenanceObservation{alarms: 1, isLeader: true, size: quota,
			inUse: quota, compacted: true, defragmented: true}, stepStillFull},
		{"half empty, not yet time", maintenanceObservation{size: 64 << 20, inUse: 1 << 20}, stepNone},
		{"half empty", maintenanceObservation{size: 64 << 20, inUse: 32 << 20, defragDue: true}, stepDefragment},
		{"done", maintenanceObservation{size: 64 << 20, inUse: 32 << 20, defragDue: true, defragmented: true}, stepNone},
	}
	for _, tt := range tests {
		tt.o.quota = quota
		if got := decideMaintenance(tt.o); got != tt.want {
			t.Errorf("%s: got step %d, want %d", tt.name, got, tt.want)
		}
	}
}

// An alarm blocks all writes. It must be cleared without the member that raised it, and must not survive a restore.
func TestAlarmOfRemovedMemberIsCleared(t *testing.T) {
	for _, kind := range []pb.AlarmType{pb.AlarmType_NOSPACE, pb.AlarmType_CORRUPT} {
		t.Run(kind.String(), func(t *testing.T) {
			cfg, s, _ := startWithSnapshot(t)
			for _, id := range []uint64{0x1234, 0} { // etcd uses 0 if the corrupt member is unknown
				_, err := s.es.Alarm(testContext(t), &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: id, Alarm: kind})
				must.Succeed(t, err)
			}
			if _, err := s.Client().Grant(testContext(t), 60); err == nil {
				t.Fatal("the alarm does not stop writes: this test shows nothing")
			}
			file, db := filepath.Join(t.TempDir(), "s.snap"), filepath.Join(t.TempDir(), "db")
			must.Succeed(t, s.SaveSnapshot(testContext(t), file, testMeta{"uuid-1", 1}))

			disarmed, err := s.Relieve(testContext(t), false)
			if err != nil || len(disarmed) != 2 {
				t.Errorf("ended %v, %v; want both alarms", disarmed, err)
			}
			assertWritable(t, s)
			s.Stop()

			var m testMeta
			must.Succeed(t, snapfile.Unpack(file, db, &m))
			cfg.DataDir += "-restored"
			must.Succeed(t, Restore(db, cfg))
			assertWritable(t, mustStart(t, cfg)) // from the first write
		})
	}
}

func assertWritable(t *testing.T, s *Server) {
	t.Helper()
	lease, err := s.Client().Grant(testContext(t), 60)
	must.Succeed(t, err)
	_, err = s.Client().Put(testContext(t), "beat", "1", clientv3.WithLease(lease.ID))
	must.Succeed(t, err)
	if st, err := s.Status(testContext(t)); err != nil || len(st.Alarms) > 0 {
		t.Errorf("alarms are %v, %v", st.Alarms, err)
	}
}
