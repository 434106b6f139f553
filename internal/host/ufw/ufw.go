// Package ufw maintains pgha's one rule in ufw: accept the packets that pgha's own firewall has admitted and marked.
//
// The rule names no port or address, so it never needs an update, and it admits nothing while pgha's table is absent. The ufw
// command cannot match marks, so the rule is kept in after.rules. There it follows the operator's rules, whose denials still apply.
package ufw

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"pgha/internal/base/fsx"
	"pgha/internal/base/run"
	"pgha/internal/host/firewall"
)

// Config is a configuration directory of ufw.
type Config string

// Host is the configuration of this host's ufw.
const Host Config = "/etc/ufw"

// family holds ufw's names for one IP version.
type family struct{ file, userFile, chain, program string }

var families = []family{
	{"after.rules", "user.rules", "ufw-after-input", "/usr/sbin/iptables"},
	{"after6.rules", "user6.rules", "ufw6-after-input", "/usr/sbin/ip6tables"},
}

func (f family) rule() string {
	return fmt.Sprintf("%s -m mark --mark %#x -j ACCEPT", f.chain, firewall.AdmittedMark)
}

func (f family) line() string { return "\n-A " + f.rule() + "\n" }

// edit returns the text of a rules file with or without pgha's rule.
func (f family) edit(text string, present bool) string {
	block := "\n# Accept the packets that pgha's firewall has admitted. pgha reset removes this block.\n*filter" + f.line() + "COMMIT\n"
	switch {
	case !present: // the operator may have moved the rule out of its block
		return strings.ReplaceAll(strings.ReplaceAll(text, block, ""), f.line(), "\n")
	case strings.Contains(text, f.line()):
		return text
	}
	return text + block
}

func (c Config) path(name string) string { return filepath.Join(string(c), name) }

// Installed reports whether ufw is installed, enabled or not.
func (c Config) Installed() bool {
	_, err := os.Stat(c.path("user6.rules")) // the package creates this rules file last
	return err == nil
}

// Plan describes AddRule in one line. It returns "" if ufw is not installed.
func (c Config) Plan() string {
	if !c.Installed() {
		return ""
	}
	return fmt.Sprintf("Setup adds a rule to ufw (%s): pgha's own firewall decides which hosts reach pgha's ports.", c.path("after.rules"))
}

// HasRule reports whether a rules file contains pgha's rule.
func (c Config) HasRule() bool { return slices.ContainsFunc(families, c.hasRule) }

func (c Config) hasRule(f family) bool {
	text, err := os.ReadFile(c.path(f.file))
	return err == nil && strings.Contains(string(text), f.line())
}

// NeedsRule reports whether pgha's rule is missing and may be added without asking. It may not if the operator has opened one of
// the ports in ufw, possibly to fewer hosts than pgha admits.
func (c Config) NeedsRule(ports []uint16) bool {
	missing := false
	for _, f := range families {
		text, err := os.ReadFile(c.path(f.userFile))
		// ufw rewrites the file in place, so it may be incomplete.
		if err != nil || !strings.Contains(string(text), "COMMIT") || opensAny(string(text), ports) {
			return false
		}
		missing = missing || !c.hasRule(f)
	}
	return missing
}

// opensAny reports whether the text of user.rules allows inbound traffic to one of the ports. ufw records each rule as
// "### tuple ### ACTION PROTOCOL PORTS DESTINATION SOURCE_PORTS SOURCE [APPLICATIONS] DIRECTION".
func opensAny(text string, ports []uint16) bool {
	for line := range strings.Lines(text) {
		tuple, ok := strings.CutPrefix(line, "### tuple ### ")
		fields := strings.Fields(tuple)
		allows := strings.HasPrefix(tuple, "allow") || strings.HasPrefix(tuple, "limit")
		if !ok || !allows || len(fields) < 3 || slices.Contains(fields, "out") {
			continue
		}
		for portRange := range strings.SplitSeq(fields[2], ",") {
			bounds := strings.Split(portRange, ":")
			first, errFirst := strconv.Atoi(bounds[0])
			last, errLast := strconv.Atoi(bounds[len(bounds)-1])
			anyPort := errFirst != nil || errLast != nil
			if anyPort || slices.ContainsFunc(ports, func(p uint16) bool { return first <= int(p) && int(p) <= last }) {
				return true
			}
		}
	}
	return false
}

// AddRule adds pgha's rule to ufw's files and to its loaded rules. It is idempotent, and does nothing if ufw is not installed.
func (c Config) AddRule(ctx context.Context) error {
	for _, f := range families {
		if err := c.setRule(ctx, f, true); err != nil {
			return fmt.Errorf("add pgha's rule to ufw: %w", err)
		}
	}
	return nil
}

// RemoveRule undoes AddRule.
func (c Config) RemoveRule(ctx context.Context) error {
	for _, f := range families {
		if err := c.setRule(ctx, f, false); err != nil {
			return fmt.Errorf("remove pgha's rule from ufw: %w", err)
		}
	}
	return nil
}

func (c Config) setRule(ctx context.Context, f family, present bool) error {
	path, err := filepath.EvalSymlinks(c.path(f.file))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	// The kernel comes first: in the file, a rule that the kernel rejects would keep ufw from starting.
	if err := f.load(ctx, present); err != nil {
		return err
	}
	old, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	text := f.edit(string(old), present)
	if text == string(old) {
		return nil
	}
	if err := fsx.WriteFile(path, []byte(text), 0o640, fsx.KeepOwner, fsx.KeepOwner); err != nil {
		return err
	}
	return f.load(ctx, present) // ufw may have started with the old file meanwhile
}

// load changes the rule in the kernel if ufw's chain exists. "ufw reload" would briefly disable ufw and apply unrelated edits.
func (f family) load(ctx context.Context, present bool) error {
	iptables := func(args string) error {
		_, err := run.Output(ctx, f.program, strings.Fields("--wait "+args)...)
		return err
	}
	hasChain, loaded := iptables("-S "+f.chain) == nil, iptables("-C "+f.rule()) == nil
	switch {
	case !hasChain || loaded == present:
		return ctx.Err()
	case present:
		return iptables("-A " + f.rule())
	}
	return iptables("-D " + f.rule())
}
