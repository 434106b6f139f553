package config

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func TestChangeLibraries(t *testing.T) {
	for _, c := range []struct{ current, op, value, want string }{
		{"", ChangeAdd, "a", "a"},
		{`a, "$libdir/b.so"`, ChangeAdd, "b,c", "a, b, c"},
		{"a,$libdir/b", ChangeRemove, "b", "a"},
		{"/opt/x, a", ChangeRemove, "a", "/opt/x"},
	} {
		got, err := ChangeLibraries(c.current, Change{Key: "k", Op: c.op, Value: c.value})
		if want := (Change{Key: "k", Value: c.want}); err != nil || got != want {
			t.Errorf("%+v: got %+v, %v", c, got, err)
		}
	}
	if _, err := ChangeLibraries("a", Change{Op: ChangeRemove, Value: "b"}); err == nil {
		t.Error("an absent library was removed")
	}
}

func TestRemovalUndoesAddedLibrary(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	spellings := []string{"a", " b ", `"c"`, "$libdir/d", "e.so", "/opt/f", ""}
	for range 200 {
		random.Shuffle(len(spellings), func(i, j int) { spellings[i], spellings[j] = spellings[j], spellings[i] })
		current := strings.Join(spellings[:random.IntN(len(spellings))], ",")
		added, _ := ChangeLibraries(current, Change{Op: ChangeAdd, Value: "new"})
		removed, err := ChangeLibraries(added.Value, Change{Op: ChangeRemove, Value: "new"})
		if err != nil || !slices.Equal(SplitLibraries(removed.Value), SplitLibraries(current)) {
			t.Fatalf("%q became %q: %v", current, removed.Value, err)
		}
	}
}
