package pgdata

import (
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
)

const controlOutput = `pg_control version number:            1300
Database cluster state:               shut down
Latest checkpoint location:           0/3000028
Latest checkpoint's TimeLineID:       7
wal_level setting:                    logical
wal_log_hints setting:                on
max_connections setting:              200
max_worker_processes setting:         8
max_wal_senders setting:              10
max_prepared_xacts setting:           0
max_locks_per_xact setting:           64
track_commit_timestamp setting:       off
Bytes per WAL segment:                16777216
Data page checksum version:           1
`

func TestParseControlData(t *testing.T) {
	want := Control{
		Version: 1300, State: "shut down", Checkpoint: "0/3000028", Timeline: 7, SegmentSize: 16 << 20, Checksums: true,
		Limits: map[string]string{
			"max_connections": "200", "max_worker_processes": "8", "max_wal_senders": "10",
			"max_prepared_transactions": "0", "max_locks_per_transaction": "64",
		},
		WALSettings: map[string]string{"wal_level": "logical", "wal_log_hints": "on", "track_commit_timestamp": "off"},
	}
	if got, err := ParseControlData(controlOutput); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
	for line := range strings.Lines(controlOutput) {
		name, _, _ := strings.Cut(line, ":")
		if _, err := ParseControlData(strings.Replace(controlOutput, line, "", 1)); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("without %s: %v", name, err)
		}
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range 5000 {
		text := []byte(controlOutput)
		text[random.IntN(len(text))] = "0-: \nx"[random.IntN(6)]
		if c, err := ParseControlData(string(text)); err == nil && (c.Timeline == 0 || c.SegmentSize == 0) {
			t.Fatalf("accepted %s", text)
		}
	}
}
