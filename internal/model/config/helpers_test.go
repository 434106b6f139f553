package config

import (
	"bytes"
	"encoding/json"
	"net/netip"
	"os"
	"testing"

	"github.com/google/go-cmp/cmp/cmpopts"

	"pgha/internal/model/cluster"
)

var cmpAddrs = cmpopts.EquateComparable(netip.Addr{}, netip.Prefix{})

// sameJSON tells whether two values have the same JSON form, which is what
// would be written of them.
func sameJSON(a, b any) bool {
	x, errX := json.Marshal(a)
	y, errY := json.Marshal(b)
	return errX == nil && errY == nil && bytes.Equal(x, y)
}

func someNets(list ...string) (out []netip.Prefix) {
	for _, s := range list {
		out = append(out, netip.MustParsePrefix(s))
	}
	return out
}

// tempPaths are a node's paths in a directory of the test's own.
func tempPaths(t testing.TB) Paths {
	t.Helper()
	dir := t.TempDir()
	p := Paths{Etc: dir + "/etc", Lib: dir + "/lib", Run: dir + "/run", Log: dir + "/log"}
	for _, d := range []string{p.Etc, p.Lib, p.Run, p.Log} {
		if err := os.MkdirAll(d, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return p
}

var testSettings = cluster.Settings{Profile: "fast", ClientNets: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/16")}}
