package embedded

import (
	"testing"
	"time"

	"go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp"
)

// defaultProberInterval captures etcd's value before init overrides it.
var defaultProberInterval = proberInterval

// The linkname directives must resolve to etcd's own variables.
func TestProbeIntervalsAreLinked(t *testing.T) {
	if want := rafthttp.ConnReadTimeout - time.Second; defaultProberInterval != want {
		t.Errorf("etcd probed every %s, want %s: has it renamed the variable?", defaultProberInterval, want)
	}
	if proberInterval != peerProbeInterval || statusErrorInterval <= proberInterval {
		t.Errorf("it probes every %s now, and tells after %s", proberInterval, statusErrorInterval)
	}
}
