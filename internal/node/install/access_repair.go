package install

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"pgha/internal/model/config"
)

// deviation is the result of comparing a path with its rule.
type deviation struct {
	rule   accessRule
	target string // the path, or the directory to which it links
	have   fileAttrs
	action accessAction
	text   string
}

func inspectPath(rule accessRule) (deviation, error) {
	d := deviation{rule: rule, target: rule.path}
	st, err := os.Lstat(rule.path)
	if errors.Is(err, fs.ErrNotExist) {
		return d, nil // reported by the code that needs the file
	}
	if err == nil && rule.dir && !rule.alwaysRepair && st.Mode()&fs.ModeSymlink != 0 {
		d.target, err = resolveTrustedLinks(rule.path)
		if err == nil {
			st, err = os.Lstat(d.target)
		}
	}
	if err != nil {
		return d, fmt.Errorf("check access: %w", err)
	}
	sys, ok := st.Sys().(*syscall.Stat_t)
	if !ok {
		return d, fmt.Errorf("check access to %s: cannot determine the owner", rule.path)
	}
	d.have = fileAttrs{st.Mode(), int(sys.Uid), int(sys.Gid)}
	d.action, d.text = decideAccess(rule, d.have)
	if d.action == accessReplace {
		return d, fmt.Errorf("%s %s: restore the original, or remove this host with pgha reset --force and join again", rule.path, d.text)
	}
	return d, nil
}

// accessResult is the outcome of applying all rules.
type accessResult struct {
	repaired  []string
	remaining []deviation
	failures  []error
	// repairFailed means that one of the failures may be due to the daemon's sandbox.
	repairFailed bool
}

// applyRules repairs the deviations up to a severity, so accessOK changes nothing. It inspects a file only after it has repaired the
// directory, in which another user could otherwise exchange the file for a link.
func applyRules(rules []accessRule, upTo accessAction) (r accessResult) {
	for _, rule := range rules {
		d, err := inspectPath(rule)
		switch {
		case err != nil || d.action == accessOK:
		case d.action > upTo:
			r.remaining = append(r.remaining, d)
		default:
			err = r.repair(d)
		}
		if err != nil && !rule.alwaysRepair {
			r.failures = append(r.failures, err)
		}
		if err != nil && rule.dir {
			upTo = accessOK
		}
	}
	return r
}

func (r *accessResult) repair(d deviation) error {
	if err := repairAccess(d.target, d.rule, d.have); err != nil {
		r.repairFailed = r.repairFailed || !d.rule.alwaysRepair
		return fmt.Errorf("%s %s, and the repair failed: %w", d.rule.path, d.text, err)
	}
	r.repaired = append(r.repaired, d.rule.path+" "+d.text)
	return nil
}

// describeDeviations names all paths, grouped by their fault.
func describeDeviations(all []deviation) (lines []string) {
	var faults []string
	paths := map[string][]string{}
	for _, d := range all {
		if paths[d.text] == nil {
			faults = append(faults, d.text)
		}
		paths[d.text] = append(paths[d.text], d.rule.path)
	}
	for _, fault := range faults {
		lines = append(lines, strings.Join(paths[fault], ", ")+" "+fault)
	}
	return lines
}

// rotationAdvice says how to replace the keys that others could read, or returns "".
func rotationAdvice(all []deviation) string {
	var commands []string
	for _, d := range all {
		if d.action == accessRefuse && d.rule.remedy != "" && !slices.Contains(commands, d.rule.remedy) {
			commands = append(commands, d.rule.remedy)
		}
	}
	if len(commands) == 0 {
		return ""
	}
	return "if another user may have taken a copy of a key, run " + strings.Join(commands, ", ") + " after this repair"
}

// refusal lists all paths that keep the daemon from starting.
func (r *accessResult) refusal() error {
	refused := slices.DeleteFunc(slices.Clone(r.remaining), func(d deviation) bool { return d.action != accessRefuse })
	if len(refused) == 0 {
		return nil
	}
	text := strings.Join(describeDeviations(refused), "; ")
	if advice := rotationAdvice(refused); advice != "" {
		text += "; " + advice
	}
	return errors.New(text)
}

// repairAccess sets the mode and owner. It skips an unnecessary chown, which a witness is not permitted to call.
func repairAccess(path string, rule accessRule, have fileAttrs) error {
	if rule.ownerOnly {
		return os.Chmod(path, have.mode.Perm()|rule.ownerNeeds())
	}
	uid, gid := -1, -1
	if have.uid != rule.uid {
		uid = rule.uid
	}
	usesGroup := rule.needs&0o070 != 0 || !rule.dir && rule.mode&0o070 != 0 // that of other directories is the administrator's choice
	if (usesGroup || rule.sensitivity == holdsKey) && have.gid != rule.gid {
		gid = rule.gid
	}
	if uid != -1 || gid != -1 {
		if err := os.Lchown(path, uid, gid); err != nil {
			return err
		}
	}
	return os.Chmod(path, rule.mode)
}

// restrictSnapshots removes group and world access from snapshot files, such as manual copies.
func restrictSnapshots(p config.Paths) error {
	files, err := filepath.Glob(filepath.Join(p.Snapshots(), "*"))
	if err != nil {
		return fmt.Errorf("list snapshots: %w", err)
	}
	for _, path := range files {
		if st, err := os.Lstat(path); err == nil && st.Mode().IsRegular() && st.Mode().Perm()&0o077 != 0 {
			if err := os.Chmod(path, 0o600); err != nil {
				return fmt.Errorf("set mode of snapshot: %w", err)
			}
		}
	}
	return nil
}
