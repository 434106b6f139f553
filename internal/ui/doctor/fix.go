package doctor

import (
	"slices"
	"strings"
)

// safeCommands lists, by check, the commands that pgha doctor --fix may run. None can lose data, terminate a session or lock a user out.
var safeCommands = map[string][]string{
	"unit":              {"systemctl enable pgha"},
	"unit-changes":      {"systemctl daemon-reload"},
	"config-file":       {"systemctl restart pgha"},
	"needrestart":       {"systemctl restart pgha"},
	"remove-ipc":        {"systemctl restart pgha"},
	"certificates":      {"pgha cert renew "},
	"certificate-names": {"pgha cert renew "},
	"ca":                {"pgha cert renew "},
	"proxy":             {"pgha reload "},
	"pg-hba":            {"pgha reload "},
	"automatic-updates": {"pgha harden apply --rule updates-security"},
	"secrets":           {"chmod o-rwx "},
	"kept-packages":     {"apt-mark manual "},
	"snapshots":         {"pgha snapshot save"},
	"collations":        {"pgha collation refresh"},
}

// Repair is a command that resolves a finding.
type Repair struct {
	ID      string
	Command []string
}

// Repairs returns the safe repairs that can run on the local node, without duplicates and in the order of the findings.
func Repairs(r Report) []Repair {
	var out []Repair
	for _, f := range r.Findings {
		if len(f.On) > 0 && !slices.Contains(f.On, r.SeenBy) {
			continue // must run on another node
		}
		if !slices.ContainsFunc(safeCommands[f.ID], func(s string) bool {
			return f.Command == s || strings.HasSuffix(s, " ") && strings.HasPrefix(f.Command, s)
		}) {
			continue
		}
		argv := strings.Fields(f.Command)
		if argv[0] == "pgha" && argv[1] == "harden" {
			argv = append(argv, "--yes") // the operator has already confirmed
		}
		if !slices.ContainsFunc(out, func(o Repair) bool { return slices.Equal(o.Command, argv) }) {
			out = append(out, Repair{ID: f.ID, Command: argv})
		}
	}
	return out
}
