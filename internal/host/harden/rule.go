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
	// Server is the default. It disables nothing that a database host or its operators need.
	Server Profile = "server"
	// Strict adds rules with side effects, described in their Risk.
	Strict Profile = "strict"
)

// ParseProfile fails on anything but the name of a profile.
func ParseProfile(s string) (Profile, error) {
	if p := Profile(s); p == Server || p == Strict {
		return p, nil
	}
	return "", fmt.Errorf("no profile %q: use %s or %s", s, Server, Strict)
}

// includes reports whether p contains the rules of other.
func (p Profile) includes(other Profile) bool { return p == Strict || other == Server }

// Rule is one hardening requirement.
type Rule struct {
	ID      string   `json:"id"`               // kebab-case, never reused
	Title   string   `json:"title"`            // the requirement, in one line
	Why     string   `json:"why"`              // the threat, in one sentence
	Refs    []string `json:"refs"`             // "CIS Debian 12 1.1.0 5.1.16", "ANSSI R12", "Lynis SSH-7408"
	Profile Profile  `json:"profile"`          // lowest profile that includes the rule
	Risk    string   `json:"risk,omitempty"`   // noticeable side effects, if any
	Reboot  bool     `json:"reboot,omitempty"` // fully in force after the next boot only
	Group   string   `json:"-"`                // the subject, such as "SSH server"

	// SkipReason, if not nil, returns why the rule does not apply to the host, or "" if it does.
	SkipReason func(*Host) string `json:"-"`
	// Items returns the desired state. It is read-only and must return the same items before and after the rule is applied.
	Items func(context.Context, *Host) ([]Item, error) `json:"-"`
}

// fixedItems returns a Rule.Items for items that do not depend on the host.
func fixedItems(items ...Item) func(context.Context, *Host) ([]Item, error) {
	return func(context.Context, *Host) ([]Item, error) { return items, nil }
}

// findingsProbe returns a Rule.Items with one probe, which fails if find returns any violation.
func findingsProbe(label, want string, find func(context.Context, *Host) ([]string, error)) func(context.Context, *Host) ([]Item, error) {
	return fixedItems(Probe{Name: label, Want: label + ": " + want, Check: func(ctx context.Context, h *Host) (string, bool, error) {
		found, err := find(ctx, h)
		return formatFindings(label, found), err == nil && len(found) == 0, err
	}})
}

// skipWithout returns a Rule.SkipReason for hosts that lack path.
func skipWithout(path, reason string) func(*Host) string {
	return func(h *Host) string {
		if h.Exists(path) {
			return ""
		}
		return reason
	}
}

// ruleGroups lists the rules in the order in which they are applied.
var ruleGroups = []func() []Rule{
	inGroup("Kernel and mounts", sysctlRules, moduleRules, coreDumpRules, mountRules, apparmorRules),
	inGroup("Login banners", bannerRules),
	inGroup("SSH server", sshdRules),
	inGroup("Accounts and passwords", pamRules, accountRules, privilegeRules),
	inGroup("Auditing", auditRules),
	inGroup("Updates and time", updateRules, timeRules),
	inGroup("Services and cron", serviceRules, cronRules),
	inGroup("Files", fileRules, aideRules),
	inGroup("Logs", loggingRules), // after all package installations, which create logs
	inGroup(GroupPostgres, postgresRules),
}

// GroupPostgres is the only group whose rules change more than this host: they change nothing but settings of the whole cluster.
const GroupPostgres = "PostgreSQL"

// inGroup joins lists of rules, and gives them the name by which the output summarizes them.
func inGroup(name string, lists ...func() []Rule) func() []Rule {
	return func() (rules []Rule) {
		for _, list := range lists {
			rules = append(rules, list()...)
		}
		for i := range rules {
			rules[i].Group = name
		}
		return rules
	}
}

// Rules returns all rules in the order in which they are applied.
func Rules() []Rule {
	var all []Rule
	for _, group := range ruleGroups {
		all = append(all, group()...)
	}
	return all
}

// Find returns the rule with the given ID, or an error that suggests similar IDs.
func Find(id string) (Rule, error) {
	var similar []string
	for _, r := range Rules() {
		if r.ID == id {
			return r, nil
		}
		if strings.Contains(r.ID, id) {
			similar = append(similar, r.ID)
		}
	}
	if len(similar) > 0 {
		return Rule{}, fmt.Errorf("no rule %q: did you mean %s?", id, strings.Join(similar, ", "))
	}
	return Rule{}, fmt.Errorf("no rule %q: pgha harden show lists them", id)
}

// selectRules returns the rules with the given IDs or, if ids is empty, the profile's rules.
func selectRules(profile Profile, ids []string) ([]Rule, error) {
	for _, id := range ids {
		if _, err := Find(id); err != nil {
			return nil, err
		}
	}
	return slices.DeleteFunc(Rules(), func(r Rule) bool {
		if len(ids) > 0 {
			return !slices.Contains(ids, r.ID)
		}
		return !profile.includes(r.Profile)
	}), nil
}

// Item is the desired state of one resource. The kinds are File, Block, Setting, Mode, Absent (paths), Sysctl, Unit, Packages,
// Command (other state) and Probe (read-only).
type Item interface {
	// Key identifies the resource, such as "path /etc/issue". Items of several rules may share a path.
	Key() string
	// Inspect describes the current state and reports whether it is compliant.
	Inspect(ctx context.Context, h *Host) (found string, ok bool, err error)
	// Wanted describes the desired state.
	Wanted() string
}

// Service holds the commands to run after a configuration change. They must not need a shell.
type Service struct {
	// Check validates the configuration before the reload; a failure rolls the change back. It also runs after a revert.
	Check [][]string
	// Reload runs once at the end of an apply or revert, if Unit is "" or active.
	Reload [][]string
	Unit   string
}
