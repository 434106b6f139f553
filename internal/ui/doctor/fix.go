package doctor

import (
	"slices"
	"strings"
)

// safe are the commands that pgha doctor --fix may run by itself, by the check that
// names them: none can lose data, end a session, or shut somebody out.
var safe = map[string][]string{
	checkDaemon:         {"systemctl start pgha"},
	"unit":              {"systemctl enable pgha"},
	"unit-changes":      {"systemctl daemon-reload"},
	"config-file":       {"systemctl restart pgha"},
	"needrestart":       {"systemctl restart pgha"},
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

// Repair is a command that mends a finding.
type Repair struct {
	ID      string
	Command []string
}

// Repairs returns what can be mended from the host that was asked without a risk:
// each command once, in the order of the findings.
func Repairs(r Report) []Repair {
	var out []Repair
	for _, f := range r.Findings {
		if len(f.On) > 0 && !slices.Contains(f.On, r.SeenBy) {
			continue // pgha doctor --fix does it there
		}
		if !slices.ContainsFunc(safe[f.ID], func(s string) bool {
			return f.Command == s || strings.HasSuffix(s, " ") && strings.HasPrefix(f.Command, s)
		}) {
			continue
		}
		argv := strings.Fields(f.Command)
		if argv[0] == "pgha" && argv[1] == "harden" {
			argv = append(argv, "--yes") // it has been asked already
		}
		if !slices.ContainsFunc(out, func(o Repair) bool { return slices.Equal(o.Command, argv) }) {
			out = append(out, Repair{ID: f.ID, Command: argv})
		}
	}
	return out
}
