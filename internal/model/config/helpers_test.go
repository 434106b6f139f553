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

// sameJSON reports whether two values have the same JSON encoding, which is their stored form.
func sameJSON(a, b any) bool {
	x, errX := json.Marshal(a)
	y, errY := json.Marshal(b)
	return errX == nil && errY == nil && bytes.Equal(x, y)
}

func parsePrefixes(list ...string) (out []netip.Prefix) {
	for _, s := range list {
		out = append(out, netip.MustParsePrefix(s))
	}
	return out
}

// tempPaths returns node paths in a temporary directory.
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
