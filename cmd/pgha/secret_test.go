package main

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"pgha/internal/model/config"
)

func TestPasswordEncodings(t *testing.T) {
	for _, file := range []string{
		"p w\n", "\ufeffp w\r\n", "p w\n\xfc", "\xff\xfep\x00 \x00w\x00\r\x00\n\x00", "\xfe\xff\x00p\x00 \x00w\x00\n",
	} {
		// A terminal sends no end of file after the line.
		in := io.MultiReader(strings.NewReader(file), iotest.ErrReader(errors.New("read past the first line")))
		if got, err := firstLine(in); err != nil || got != "p w" {
			t.Errorf("%q: got %q, %v", file, got, err)
		}
	}
}

func TestExistingNodeKeepsItsSecret(t *testing.T) {
	for _, tc := range []struct {
		state    config.State
		accepted bool
	}{
		{config.State{}, false},
		{config.State{Phase: config.PhasePreparing, Founder: true}, false},
		{config.State{Phase: config.PhasePreparing}, true},
		{config.State{Phase: config.PhaseReady, Founder: true}, true},
		{config.State{Phase: config.PhaseReady}, true},
	} {
		if _, err := parseShared("# data nodes\n0123456789abcdefghijklmnopqrstuvwxyz\n", tc.state); (err == nil) != tc.accepted {
			t.Errorf("phase %q, founder %t: got %v", tc.state.Phase, tc.state.Founder, err)
		}
	}
}
