package backup

import (
	"testing"

	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/pgbackrest"
)

func TestDecideProof(t *testing.T) {
	a, b := Settings{Store: "azure://acme/aaa"}, Settings{Store: "azure://acme/bbb"}
	for name, tc := range map[string]struct {
		before, next stored
		want         proofLevel
	}{
		"own disks":          {stored{}, stored{}, proveNothing},
		"first repository":   {stored{}, stored{Settings: a}, proveSmallBackup},
		"on again":           {stored{Settings: a}, stored{Settings: a}, proveSmallBackup},
		"from own disks":     {stored{On: true}, stored{Settings: a}, proveFullBackup},
		"another repository": {stored{On: true, Settings: a}, stored{Settings: b}, proveFullBackup},
		"archiving paused":   {stored{On: true, Paused: true, Settings: a}, stored{Settings: b}, proveSmallBackup},
		"another key":        {stored{On: true, Settings: a}, stored{Settings: a, Secrets: Secrets{Key: pgbackrest.Key{Secret: "k"}}}, proveAccess},
		"shorter retention":  {stored{On: true, Settings: a}, stored{Settings: Settings{Store: a.Store, KeepDays: 1}}, proveNothing},
	} {
		if got := decideProof(tc.before, tc.next); got != tc.want {
			t.Errorf("%s: got %d, want %d", name, got, tc.want)
		}
	}
}

func TestFirstPassphrase(t *testing.T) {
	derive := func(key byte) string {
		passphrase, err := firstPassphrase(&node.Node{Sealing: &cluster.SealingKey{key}})
		must(t, err)
		return passphrase
	}
	if first, repeated, other := derive(1), derive(1), derive(2); first != repeated || first == other {
		t.Errorf("first attempt %s, second attempt %s, another cluster %s", first, repeated, other)
	}
}
