package harden

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// Profile is a set of rules. Strict has all rules of Server and more.
type Profile string

const (
	// Server is the default: nothing that a database host or its operators miss.
	Server Profile = "server"
	// Strict adds rules with a price, which their Risk names.
	Strict Profile = "strict"
)

// ParseProfile fails on anything but the name of a profile.
func ParseProfile(s string) (Profile, error) {
	if p := Profile(s); p == Server || p == Strict {
		return p, nil
	}
	return "", fmt.Errorf("no profile %q: use %s or %s", s, Server, Strict)
}

// has says whether the profile includes rules of the other one.
func (p Profile) has(other Profile) bool { return p == Strict || other == Server }

// Rule is one thing that should hold on a host.
type Rule struct {
	ID      string   `json:"id"`               // kebab-case, never used for anything else later
	Title   string   `json:"title"`            // what is wanted, one line
	Why     string   `json:"why"`              // what it protects from, one sentence
	Refs    []string `json:"refs"`             // "CIS Debian 12 1.1.0 5.1.16", "ANSSI R12", "Lynis SSH-7408"
	Profile Profile  `json:"profile"`          // the lowest that has it
	Risk    string   `json:"risk,omitempty"`   // what an operator may notice; "" nothing
	Reboot  bool     `json:"reboot,omitempty"` // fully in force after the next boot only

	// Needs says why the rule does not apply to this host; "" means that it does,
	// and so does a nil Needs.
	Needs func(*Host) string `json:"-"`
	// Want lists what should hold. It only reads, and says the same before and
	// after it has been applied.
	Want func(context.Context, *Host) ([]Item, error) `json:"-"`
}

// groups are the rules in the order in which they are applied.
var groups = []func() []Rule{
	sysctlRules,
	moduleRules,
	coreRules,
	mountRules,
	apparmorRules,
	bannerRules,
	sshdRules,
	pamRules,
	accountRules,
	privilegeRules,
	auditRules,
	updateRules,
	timeRules,
	serviceRules,
	cronRules,
	fileRules,
	aideRules,
	loggingRules, // behind all that installs packages, which make logs
	postgresRules,
}

// Rules returns all rules in the order in which they are applied.
func Rules() []Rule {
	var all []Rule
	for _, group := range groups {
		all = append(all, group()...)
	}
	return all
}

// Find returns the rule with the id, or an error that names what is alike.
func Find(id string) (Rule, error) {
	var alike []string
	for _, r := range Rules() {
		if r.ID == id {
			return r, nil
		}
		if strings.Contains(r.ID, id) {
			alike = append(alike, r.ID)
		}
	}
	if len(alike) > 0 {
		return Rule{}, fmt.Errorf("no rule %q: did you mean %s?", id, strings.Join(alike, ", "))
	}
	return Rule{}, fmt.Errorf("no rule %q: pgha harden show lists them", id)
}

// choose returns the rules of the profile, or of them all those with the ids.
func choose(profile Profile, ids []string) ([]Rule, error) {
	if len(ids) > 0 {
		for _, id := range ids {
			if _, err := Find(id); err != nil {
				return nil, err
			}
		}
	}
	return slices.DeleteFunc(Rules(), func(r Rule) bool {
		if len(ids) > 0 {
			return !slices.Contains(ids, r.ID)
		}
		return !profile.has(r.Profile)
	}), nil
}

// Item is one thing on the host that is as wanted or not. The kinds are File,
// Block, Setting, Mode, Absent (paths), Sysctl, Unit, Packages, Command (other
// state) and Probe (looked at only).
type Item interface {
	// Key is the identity of what it changes, as "path /etc/issue". Items of
	// several rules may share a path.
	Key() string
	// Found says in words what is there now, and whether that is as wanted.
	Found(ctx context.Context, h *Host) (found string, ok bool, err error)
	// Wanted says in words what should be there.
	Wanted() string
}

// Service is what has to hear of a change. The commands must not need a shell.
type Service struct {
	// Check validates the configuration before it is in force; when it fails the
	// change is put back. Also run after a revert.
	Check [][]string
	// Reload puts it in force, once at the end of apply or revert. It is run only
	// if Unit is "" or active.
	Reload [][]string
	Unit   string
}
