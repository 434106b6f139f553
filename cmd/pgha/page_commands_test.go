package main

import (
	"slices"
	"strings"
	"testing"

	"pgha/internal/ui/prose"
)

func TestPageGetsTheCommandTree(t *testing.T) {
	tree := pageCommands()
	find := func(path string) prose.Command {
		found := prose.Command{Subcommands: tree}
		for name := range strings.FieldsSeq(path) {
			i := slices.IndexFunc(found.Subcommands, func(c prose.Command) bool { return c.Name == name })
			if i < 0 {
				return prose.Command{}
			}
			found = found.Subcommands[i]
		}
		return found
	}
	for path, want := range map[string]int{"operation follow": 0, "db drop": 1, "status acknowledge": 1, "db extension add": 2} {
		if c := find(path); c.Name == "" || c.RequiredArgs != want {
			t.Errorf("pgha %s is %+v, want %d required arguments", path, c, want)
		}
	}
	for path, choice := range map[string]string{"logs": "patroni", "doctor explain": "disk-space"} {
		if !slices.Contains(find(path).Choices, choice) {
			t.Errorf("pgha %s lacks the choice %s", path, choice)
		}
	}
	if !find("help").TakesAnyWord {
		t.Error("pgha help takes no topic")
	}
	if find("host-task").Name != "" {
		t.Error("the tree has a hidden command")
	}
}
