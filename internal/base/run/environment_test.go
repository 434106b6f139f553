package run

import (
	"os"
	"slices"
	"strings"
	"testing"
)

func TestChildEnvironment(t *testing.T) {
	passes := map[string]bool{
		"LANGUAGE": false, "LANG": false, "LC_MESSAGES": false, "PGHOST": false, "PGBACKREST_STANZA": false, "PYTHONPATH": false,
		"PATRONI_SCOPE": false, "ETCD_VERIFY": false, "https_proxy": true, "DEBIAN_FRONTEND": true, "PGHA_OWN": true,
	}
	for name := range passes {
		t.Setenv(name, "set")
	}
	out, err := Output(t.Context(), "env")
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range passes {
		if got := slices.Contains(strings.Split(out, "\n"), name+"=set"); got != want {
			t.Errorf("the child has %s: %t, want %t", name, got, want)
		}
	}
}

func TestHideLibraryVariables(t *testing.T) {
	t.Cleanup(func() { clear(hidden) })
	t.Setenv("PGSERVICE", "shop")
	t.Setenv("PGHA_OWN", "kept")
	HideLibraryVariables()
	got := []string{os.Getenv("PGSERVICE"), UserVariable("PGSERVICE"), os.Getenv("PGHA_OWN")}
	if want := []string{"", "shop", "kept"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
