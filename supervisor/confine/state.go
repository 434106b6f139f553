package confine

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
)

// Level summarizes a State.
type Level string

const (
	// Full means that the entire policy is in force.
	Full Level = "full"
	// Partial means that some layers are not in force; see State.Missing.
	Partial Level = "partial"
	// None means that the program is unconfined.
	None Level = "none"
)

// State describes how a program is confined.
type State struct {
	Level  Level    `json:"level"`
	Layers []string `json:"layers,omitempty"` // restrictions in force
	// Missing lists the restrictions not in force, each with the reason.
	Missing []string `json:"missing,omitempty"`
}

func (s *State) updateLevel() {
	switch {
	case len(s.Layers) == 0:
		s.Level = None
	case len(s.Missing) > 0:
		s.Level = Partial
	default:
		s.Level = Full
	}
}

// Observe returns the state of a process, checked against the irreversible restrictions that the kernel exposes: capabilities,
// no_new_privs and seccomp. recorded is the state saved at startup, or nil.
func Observe(pid int, recorded *State) (State, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return State{}, fmt.Errorf("read status of process %d: %w", pid, err)
	}
	has := func(key, value string) bool {
		for line := range bytes.Lines(status) {
			if k, v, ok := strings.Cut(string(line), ":"); ok && k == key {
				return strings.Trim(strings.TrimSpace(v), "0") == strings.Trim(value, "0")
			}
		}
		return false
	}
	seen := map[string]bool{
		"bounding set":      has("CapBnd", "0"),
		"capabilities":      has("CapPrm", "0") && has("CapEff", "0") && has("CapAmb", "0"),
		"no new privileges": has("NoNewPrivs", "1"),
		"seccomp":           has("Seccomp", "2"),
	}
	var s State
	if recorded == nil && !seen["bounding set"] {
		return State{Level: None, Missing: []string{"the process was started by an older pgha or with sandboxing off: " +
			"the sandbox applies from its next start"}}, nil
	}
	if recorded == nil {
		recorded = &State{Layers: slices.Sorted(maps.Keys(seen)), Missing: []string{"other sandbox layers are not recorded"}}
	}
	s.Missing = slices.Clone(recorded.Missing)
	for _, l := range recorded.Layers {
		if active, visible := seen[l]; visible && !active {
			s.Missing = append(s.Missing, l+": not active according to the kernel")
			continue
		}
		s.Layers = append(s.Layers, l)
	}
	s.updateLevel()
	return s, nil
}

// ReadReport reads the report of a process started with Policy.Report. It returns the state once the program has been executed,
// or the shim's error.
func ReadReport(r io.Reader) (State, error) {
	var s State
	received := false
	for dec := json.NewDecoder(r); ; received = true {
		var o outcome
		switch err := dec.Decode(&o); {
		case errors.Is(err, io.EOF) && received:
			return s, nil
		case errors.Is(err, io.EOF):
			return s, errors.New("the process exited before it was sandboxed")
		case err != nil:
			return s, fmt.Errorf("wait for sandbox setup: %w", err)
		case o.Error != "":
			return s, errors.New(o.Error)
		}
		s = o.State
	}
}
