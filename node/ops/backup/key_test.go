package backup

import (
	"context"
	"io/fs"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgha/cluster"
	"pgha/node/standing"
	"pgha/pgbackrest"
)

func TestRecoveryKey(t *testing.T) {
	k := RecoveryKey{"azure://acme/backups/pg", "5c2d4d4e-7c2f-4d0c-9d5e-0d8f6f7a1b2c", Secrets{Passphrase: "open sesame", Key: pgbackrest.Key{ID: "me", Secret: "a2V5"}}, []byte("state")}
	text := k.String()
	var broken strings.Builder
	for line := range slices.Chunk([]byte(text), 76) {
		broken.Write(append(line, "\r\n"...))
	}
	for name, form := range map[string]string{
		"alone": text, "in a file": "the key of main:\n\n  " + text + "  \n", "as a mail has it": "the key:\r\n" + broken.String() + "keep it well\r\n",
	} {
		if got, err := ParseRecoveryKey(form); err != nil || !reflect.DeepEqual(got, k) {
			t.Errorf("%s: read as %+v, %v", name, got, err)
		}
	}
	for form, want := range map[string]string{
		"": "no recovery key", "pgha1_abc": "no recovery key", text[:len(text)-1]: "incomplete or mistyped", keyPrefix: "incomplete or mistyped",
		text[:40] + text[41:]: "incomplete or mistyped", "pgharecovery2_abc": "another version",
	} {
		_, err := ParseRecoveryKey(form)
		if err == nil || !strings.Contains(err.Error(), want) || len(form) > 20 && strings.Contains(err.Error(), form[20:]) {
			t.Errorf("%.30q: %v, want %q", form, err, want)
		}
	}
}

// beside is a store of what is beside backups, by their labels.
type beside map[string][]byte

func (b beside) Attach(_ context.Context, _ int, backup, _ string, data []byte) error {
	b[backup] = data
	return nil
}

func (b beside) Attached(_ context.Context, _ int, backup, _ string) ([]byte, error) {
	if data, ok := b[backup]; ok {
		return data, nil
	}
	return nil, fs.ErrNotExist
}

// keeping is an engine that keeps things beside backups.
type keeping struct {
	Engine
	beside
}

// TestKeptState: what is beside the newest backup that has anything counts, and nobody reads
// it without its key.
func TestKeptState(t *testing.T) {
	_, b := newNode(t, cluster.RoleData, &shelf{}, -1)
	state := "first"
	b.host.State = func(context.Context) ([]byte, error) { return []byte(state), nil }
	b.n.Sealing = &cluster.SealingKey{1}
	b.host.Generation = func() standing.Generation { return standing.Generation{Number: 2} }
	store := keeping{beside: beside{}}
	for _, label := range []string{"a", "b"} {
		state = "of " + label
		if err := b.keepState(t.Context(), store, storeNumber, label); err != nil {
			t.Fatal(err)
		}
	}
	key, err := b.stateKey()
	if err != nil {
		t.Fatal(err)
	}
	k := RecoveryKey{ClusterID: b.n.State.ClusterID, State: key}
	made := []pgbackrest.Backup{{Label: "a"}, {Label: "b"}, {Label: "c"}}
	if kept, err := k.Kept(t.Context(), store, storeNumber, made); err != nil || string(kept.State) != "of b" || kept.SegmentSize == 0 {
		t.Errorf("kept is %+v, %v", kept, err)
	}
	var heard []uint64
	past := false
	b.host.Heard = func(g standing.Generation) bool { heard = append(heard, g.Number); return past }
	for _, past = range []bool{false, true} {
		state = "later"
		if err := b.compare(t.Context(), store, storeNumber, made); err != nil {
			t.Fatal(err)
		}
		if _, renewed := store.beside["c"]; renewed != past {
			t.Errorf("where the state is of the past (%t) it was renewed: %t", past, renewed)
		}
	}
	if !slices.Equal(heard, []uint64{2, 2}) {
		t.Errorf("heard of the generations %v", heard)
	}
	delete(store.beside, "c")
	if _, err := k.Kept(t.Context(), store, storeNumber, made[2:]); err == nil || !strings.Contains(err.Error(), "none of the cluster's settings") {
		t.Errorf("where nothing is kept: %v", err)
	}
	if strings.Contains(string(store.beside["b"]), "of b") {
		t.Error("the state is not encrypted")
	}
	k.State = b.n.Sealing[:]
	if _, err := k.Kept(t.Context(), store, storeNumber, made); err == nil {
		t.Error("it opens with another key")
	}
}
