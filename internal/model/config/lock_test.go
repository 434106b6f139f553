package config

import (
	"context"
	"errors"
	"path/filepath"
	"testing"
)

func TestLockSetup(t *testing.T) {
	p := Paths{Run: filepath.Join(t.TempDir(), "pgha")}
	never := func() { t.Error("it waited for nobody") }
	unlock, err := LockSetup(t.Context(), p, never)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	if _, err := LockSetup(ctx, p, cancel); !errors.Is(err, context.Canceled) {
		t.Errorf("a second one beside the first: %v", err)
	}
	again, err := LockSetup(t.Context(), p, unlock)
	if err != nil {
		t.Fatal(err)
	}
	again()
}
