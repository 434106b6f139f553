package embedded

import (
	"path/filepath"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/internal/base/snapfile"
)

func TestDecideRelief(t *testing.T) {
	const quota = 256 << 20
	tests := []struct {
		name string
		o    reliefObservation
		want relief
	}{
		{"nothing to do", reliefObservation{size: 16 << 20, inUse: 1 << 20, leads: true, tidy: true}, reliefNone},
		{"an alarm of whomever", reliefObservation{alarms: 1, leads: true, size: 16 << 20}, reliefDisarm},
		{"one member disarms", reliefObservation{alarms: 2, size: 16 << 20}, reliefNone},
		{"full, with an alarm", reliefObservation{alarms: 1, leads: true, size: quota, inUse: quota}, reliefCompact},
		{"nearly full, before there is one", reliefObservation{size: 240 << 20, inUse: 230 << 20}, reliefCompact},
		{"compacted", reliefObservation{alarms: 1, leads: true, size: quota, inUse: 1 << 20, compacted: true}, reliefDefragment},
		{"with room again", reliefObservation{alarms: 1, leads: true, size: 16 << 20, compacted: true, defragd: true}, reliefDisarm},
		{"full of what is in use", reliefObservation{alarms: 1, leads: true, size: quota, inUse: quota, compacted: true, defragd: true}, reliefStuck},
		{"half empty, not yet time", reliefObservation{size: 64 << 20, inUse: 1 << 20}, reliefNone},
		{"half empty", reliefObservation{size: 64 << 20, inUse: 32 << 20, tidy: true}, reliefDefragment},
		{"done", reliefObservation{size: 64 << 20, inUse: 32 << 20, tidy: true, defragd: true}, reliefNone},
	}
	for _, tt := range tests {
		tt.o.quota = quota
		if got := decideRelief(tt.o); got != tt.want {
			t.Errorf("%s: got step %d, want %d", tt.name, got, tt.want)
		}
	}
}

// An alarm stops all writes, and must neither need the member that has raised it nor
// come along with a snapshot.
func TestAlarmOfAMemberThatIsGone(t *testing.T) {
	for _, kind := range []pb.AlarmType{pb.AlarmType_NOSPACE, pb.AlarmType_CORRUPT} {
		t.Run(kind.String(), func(t *testing.T) {
			cfg, s, _ := saved(t)
			for _, id := range []uint64{0x1234, 0} { // etcd says 0 where it does not know who is damaged
				_, err := s.es.Alarm(within(t), &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: id, Alarm: kind})
				must(t, err)
			}
			if _, err := s.Client().Grant(within(t), 60); err == nil {
				t.Fatal("the alarm does not stop writes: this test shows nothing")
			}
			file, db := filepath.Join(t.TempDir(), "s.snap"), filepath.Join(t.TempDir(), "db")
			must(t, s.SaveSnapshot(within(t), file, testMeta{"uuid-1", 1}))

			ended, err := s.Relieve(within(t), false)
			if err != nil || len(ended) != 2 {
				t.Errorf("ended %v, %v; want both alarms", ended, err)
			}
			writes(t, s)
			s.Stop()

			var m testMeta
			must(t, snapfile.Unpack(file, db, &m))
			cfg.DataDir += "-restored"
			must(t, Restore(db, cfg))
			writes(t, mustStart(t, cfg)) // the very first
		})
	}
}

func writes(t *testing.T, s *Server) {
	t.Helper()
	lease, err := s.Client().Grant(within(t), 60)
	must(t, err)
	_, err = s.Client().Put(within(t), "beat", "1", clientv3.WithLease(lease.ID))
	must(t, err)
	if st, err := s.Status(within(t)); err != nil || len(st.Alarms) > 0 {
		t.Errorf("alarms are %v, %v", st.Alarms, err)
	}
}
