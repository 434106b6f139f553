package harden

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// systemItem is an item that changes state other than a path's content.
type systemItem interface {
	Item
	// save returns the current and desired state, with all the data needed to revert.
	save(ctx context.Context, h *Host) (systemState, error)
	apply(ctx context.Context, h *Host) error
	service() *Service
}

// systemState is the recorded state of a systemItem, sufficient to restore it. Kind determines which fields are used.
type systemState struct {
	Kind        string               `json:"kind"` // sysctl, unit, packages, command
	Name        string               `json:"name"`
	Original    string               `json:"was"`             // in the format of currentState
	Applied     string               `json:"left"`            // the state that pgha set
	Get         []string             `json:"get,omitempty"`   // command: prints the state
	ResetOnBoot bool                 `json:"boot,omitempty"`  // command: a boot resets the state
	Undo        [][]string           `json:"undo,omitempty"`  // command: restore it
	Links       map[string]string    `json:"links,omitempty"` // unit: links that enable it
	Items       []string             `json:"items,omitempty"` // packages: newly installed
	Paths       map[string]pathState `json:"paths,omitempty"` // packages: originals of ModifiedPaths
	// AppliedPaths holds the same paths after installation, and is nil until then.
	AppliedPaths map[string]pathState `json:"paths_left,omitempty"`
}

// Sysctl is the runtime value of a kernel parameter. Persisting it also takes a Block; see sysctlItems.
type Sysctl struct {
	Name  string // "net.ipv4.conf.all.rp_filter"
	Value string
	OK    func(string) bool // optional: accepts other values
}

func sysctlPath(name string) string {
	if !strings.Contains(name, "/") { // in slash form, a dot is part of an interface name
		name = strings.ReplaceAll(name, ".", "/")
	}
	return "/proc/sys/" + name
}

// Key implements Item.
func (s Sysctl) Key() string { return "sysctl " + s.Name }

// Wanted implements Item.
func (s Sysctl) Wanted() string { return s.Name + " = " + s.Value }

// Inspect implements Item.
func (s Sysctl) Inspect(_ context.Context, h *Host) (string, bool, error) {
	value, err := h.readSysctl(s.Name)
	if errors.Is(err, fs.ErrNotExist) {
		return "this kernel has no " + s.Name, true, nil
	}
	if err != nil {
		return "", false, err
	}
	return s.Name + " = " + value, value == s.Value || s.OK != nil && s.OK(value), nil
}

func (h *Host) readSysctl(name string) (string, error) {
	data, err := os.ReadFile(h.Path(sysctlPath(name)))
	if err != nil {
		return "", fmt.Errorf("read sysctl %s: %w", name, err)
	}
	return strings.Join(strings.Fields(string(data)), " "), nil
}

func (h *Host) setSysctl(name, value string) error {
	if err := os.WriteFile(h.Path(sysctlPath(name)), []byte(value+"\n"), 0o644); err != nil {
		return fmt.Errorf("set sysctl %s: %w", name, err)
	}
	return nil
}

func (s Sysctl) service() *Service { return nil }

func (s Sysctl) save(_ context.Context, h *Host) (systemState, error) {
	value, err := h.readSysctl(s.Name)
	return systemState{Kind: "sysctl", Name: s.Name, Original: value, Applied: s.Value}, err
}

func (s Sysctl) apply(_ context.Context, h *Host) error { return h.setSysctl(s.Name, s.Value) }

// Unit is the state of a systemd unit. A missing unit is compliant unless it must be enabled.
type Unit struct {
	Name  string
	State UnitState
}

// UnitState is the desired state of a unit.
type UnitState string

const (
	// Enabled and running.
	Enabled UnitState = "enabled"
	// Disabled and stopped; it can be started by hand.
	Disabled UnitState = "disabled"
	// Masked and stopped; it cannot be started.
	Masked UnitState = "masked"
)

// Key implements Item.
func (u Unit) Key() string { return "unit " + u.Name }

// Wanted implements Item.
func (u Unit) Wanted() string { return u.Name + " is " + string(u.State) }

// unitState returns "enabled active" or the like; "not-found inactive" for no unit.
func (h *Host) unitState(ctx context.Context, name string) (string, error) {
	// Both commands exit non-zero for most states.
	enabled, err := h.Run(ctx, "systemctl", "is-enabled", name)
	if enabled = strings.TrimSpace(enabled); enabled == "" {
		if err == nil || strings.Contains(err.Error(), "No such file") || strings.Contains(err.Error(), "not found") ||
			strings.Contains(err.Error(), "does not exist") {
			enabled = "not-found"
		} else {
			return "", fmt.Errorf("check unit %s: %w", name, err)
		}
	}
	active, _ := h.Run(ctx, "systemctl", "is-active", name)
	if active = strings.TrimSpace(active); active != "active" && active != "activating" && active != "reloading" {
		active = "inactive" // includes "failed", which is not restored
	} else {
		active = "active"
	}
	return enabled + " " + active, nil
}

// Inspect implements Item.
func (u Unit) Inspect(ctx context.Context, h *Host) (string, bool, error) {
	state, err := h.unitState(ctx, u.Name)
	if err != nil {
		return "", false, err
	}
	enabled, active, _ := strings.Cut(state, " ")
	on := strings.HasPrefix(enabled, "enabled") || enabled == "static" ||
		enabled == "indirect" || enabled == "generated" || enabled == "alias"
	ok := false
	switch u.State {
	case Enabled:
		ok = on && active == "active"
	case Disabled:
		ok = !(on && enabled != "static" && enabled != "indirect" && enabled != "generated") && active == "inactive"
	case Masked:
		ok = (enabled == "masked" || enabled == "not-found") && active == "inactive"
	}
	return u.Name + " is " + strings.ReplaceAll(state, " ", " and "), ok, nil
}

func (u Unit) service() *Service { return nil }

func (u Unit) save(ctx context.Context, h *Host) (systemState, error) {
	state, err := h.unitState(ctx, u.Name)
	if err != nil {
		return systemState{}, err
	}
	links, err := h.unitLinks(u.Name)
	return systemState{Kind: "unit", Name: u.Name, Original: state, Applied: string(u.State), Links: links}, err
}

// unitLinks maps the symlinks below /etc that enable or mask a unit or its init script to their targets.
func (h *Host) unitLinks(name string) (map[string]string, error) {
	links := map[string]string{}
	short := strings.TrimSuffix(name, ".service")
	for _, pattern := range []string{
		"/etc/systemd/system/" + name, "/etc/systemd/system/*.wants/" + name, "/etc/systemd/system/*.requires/" + name,
		"/etc/systemd/system/*", "/etc/rc?.d/[SK][0-9][0-9]" + short,
	} {
		paths, err := filepath.Glob(h.Path(pattern))
		if err != nil {
			return nil, fmt.Errorf("look for links of %s: %w", name, err)
		}
		for _, path := range paths {
			target, err := os.Readlink(path)
			if err != nil { // not a link
				continue
			}
			if filepath.Base(path) == name || filepath.Base(target) == name || strings.Contains(pattern, "rc?.d") {
				rel, err := filepath.Rel(h.Root, path)
				if err != nil {
					return nil, fmt.Errorf("name link of %s: %w", name, err)
				}
				links["/"+rel] = target
			}
		}
	}
	return links, nil
}

func (u Unit) apply(ctx context.Context, h *Host) error {
	var err error
	switch u.State {
	case Enabled:
		// The rule overrides the operator's mask; a revert restores it.
		_, err1 := h.Run(ctx, "systemctl", "unmask", u.Name)
		_, err2 := h.Run(ctx, "systemctl", "enable", "--now", u.Name)
		err = errors.Join(err1, err2)
	case Disabled:
		_, err = h.Run(ctx, "systemctl", "disable", "--now", u.Name)
	case Masked:
		_, err = h.Run(ctx, "systemctl", "mask", "--now", u.Name)
	}
	if err != nil {
		return fmt.Errorf("set unit %s to %s: %w", u.Name, u.State, err)
	}
	return nil
}

// restoreUnit restores a unit's symlinks and its running state.
func (h *Host) restoreUnit(ctx context.Context, s systemState) error {
	current, err := h.unitLinks(s.Name)
	if err != nil {
		return err
	}
	for _, path := range slices.Sorted(maps.Keys(current)) {
		if _, existed := s.Links[path]; !existed {
			if err := h.writeState(path, pathState{Type: typeAbsent}); err != nil {
				return err
			}
		}
	}
	for _, path := range slices.Sorted(maps.Keys(s.Links)) {
		if current[path] == s.Links[path] {
			continue
		}
		if err := os.MkdirAll(filepath.Dir(h.Path(path)), 0o755); err != nil {
			return fmt.Errorf("create directory of %s: %w", path, err)
		}
		if err := h.writeState(path, pathState{Type: typeLink, Target: s.Links[path]}); err != nil {
			return err
		}
	}
	if _, err := h.Run(ctx, "systemctl", "daemon-reload"); err != nil {
		return fmt.Errorf("restore unit %s: %w", s.Name, err)
	}
	verb := "stop"
	if strings.HasSuffix(s.Original, " active") {
		verb = "start"
	}
	state, err := h.unitState(ctx, s.Name)
	if err != nil {
		return err
	}
	if strings.HasSuffix(state, " active") == (verb == "start") {
		return nil
	}
	if _, err := h.Run(ctx, "systemctl", verb, s.Name); err != nil {
		return fmt.Errorf("%s unit %s again: %w", verb, s.Name, err)
	}
	return nil
}

// Command is state that one command prints and another sets, such as password aging. The commands must not need a shell.
type Command struct {
	Name string                  // unique name
	Want string                  // expected output of Get, trimmed
	OK   func(found string) bool // optional: accepts other output
	Get  []string
	Set  func(value string) [][]string // returns commands that make Get print value
	// ResetOnBoot means that a boot recreates the state, possibly in another format, so a difference is not drift.
	ResetOnBoot bool
}

// Key implements Item.
func (c Command) Key() string { return "command " + c.Name }

// Wanted implements Item.
func (c Command) Wanted() string { return c.Name + ": " + c.Want }

func (h *Host) output(ctx context.Context, command []string) (string, error) {
	out, err := h.Run(ctx, command...)
	return strings.TrimSpace(out), err
}

// Inspect implements Item.
func (c Command) Inspect(ctx context.Context, h *Host) (string, bool, error) {
	value, err := h.output(ctx, c.Get)
	if err != nil {
		return "", false, err
	}
	return c.Name + ": " + value, value == c.Want || c.OK != nil && c.OK(value), nil
}

func (c Command) service() *Service { return nil }

func (c Command) save(ctx context.Context, h *Host) (systemState, error) {
	value, err := h.output(ctx, c.Get)
	if err != nil {
		return systemState{}, err
	}
	return systemState{Kind: "command", Name: c.Name, Original: value, Applied: c.Want,
		Get: c.Get, Undo: c.Set(value), ResetOnBoot: c.ResetOnBoot}, nil
}

func (c Command) apply(ctx context.Context, h *Host) error { return h.runAll(ctx, c.Set(c.Want)) }

func (h *Host) runAll(ctx context.Context, commands [][]string) error {
	for _, command := range commands {
		if _, err := h.Run(ctx, command...); err != nil {
			return err
		}
	}
	return nil
}

// Probe is a read-only item. It verifies the effect of its rule's other items, or checks state that pgha leaves to the operator.
type Probe struct {
	Name  string
	Want  string
	Check func(context.Context, *Host) (found string, ok bool, err error)
}

// Key implements Item.
func (p Probe) Key() string { return "probe " + p.Name }

// Wanted implements Item.
func (p Probe) Wanted() string { return p.Want }

// Inspect implements Item.
func (p Probe) Inspect(ctx context.Context, h *Host) (string, bool, error) { return p.Check(ctx, h) }

// currentState reads the resource that s describes, in the format of s.Original and s.Applied.
func (h *Host) currentState(ctx context.Context, s systemState) (string, error) {
	switch s.Kind {
	case "sysctl":
		return h.readSysctl(s.Name)
	case "unit":
		return h.unitState(ctx, s.Name)
	case "command":
		return h.output(ctx, s.Get)
	case "mode":
		p, err := h.permOf(s.Name)
		return p.String(), err
	case "postgres":
		return h.currentParameters(ctx, s)
	}
	return s.Applied, nil // restorePackages does its own check
}

// restore returns a resource to its recorded original state. It is idempotent.
func (h *Host) restore(ctx context.Context, s systemState, force bool) error {
	h.crashPoint("before restore of " + s.Kind + " " + s.Name)
	switch s.Kind {
	case "sysctl":
		if err := h.setSysctl(s.Name, s.Original); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil // its interface or module is gone
	case "unit":
		return h.restoreUnit(ctx, s)
	case "packages":
		return h.restorePackages(ctx, s, force)
	case "command":
		return h.runAll(ctx, s.Undo)
	case "mode":
		return h.restorePerm(s)
	case "postgres":
		return h.restoreParameters(ctx, s)
	}
	return fmt.Errorf("the record has an entry of unknown kind %q: use the version of pgha that applied it", s.Kind)
}
