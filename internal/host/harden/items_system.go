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

// systemItem is an item that changes something that is not a path's content.
type systemItem interface {
	Item
	// save returns the state now, and what it will be: all that the way back needs.
	save(ctx context.Context, h *Host) (system, error)
	apply(ctx context.Context, h *Host) error
	service() *Service
}

// system is the state of something that is not a path, as it was. Which fields
// are used depends on the kind; restoring needs nothing but these.
type system struct {
	Kind  string               `json:"kind"` // sysctl, unit, packages, command
	Name  string               `json:"name"`
	Was   string               `json:"was"`             // in the words of get
	Left  string               `json:"left"`            // what pgha made of it
	Get   []string             `json:"get,omitempty"`   // command: prints the state
	Boot  bool                 `json:"boot,omitempty"`  // command: a boot makes it anew
	Undo  [][]string           `json:"undo,omitempty"`  // command: restore it
	Links map[string]string    `json:"links,omitempty"` // unit: links that enable it
	Items []string             `json:"items,omitempty"` // packages: what was not installed
	Paths map[string]pathState `json:"paths,omitempty"` // packages: what their scripts change, before
	// PathsLeft is the same after; nil until they are installed.
	PathsLeft map[string]pathState `json:"paths_left,omitempty"`
}

// Sysctl is the value of a kernel parameter now. That it comes back at each boot
// takes a Block in a file besides: see sysctl().
type Sysctl struct {
	Name  string // "net.ipv4.conf.all.rp_filter"
	Value string
	OK    func(string) bool // whether another value is as good; nil: none is
}

// sysctlPath is where the kernel shows the parameter.
func sysctlPath(name string) string {
	if !strings.Contains(name, "/") { // with "/" between its parts, one may hold a dot: an interface's
		name = strings.ReplaceAll(name, ".", "/")
	}
	return "/proc/sys/" + name
}

// Key implements Item.
func (s Sysctl) Key() string { return "sysctl " + s.Name }

// Wanted implements Item.
func (s Sysctl) Wanted() string { return s.Name + " = " + s.Value }

// Found implements Item.
func (s Sysctl) Found(_ context.Context, h *Host) (string, bool, error) {
	value, err := h.sysctl(s.Name)
	if errors.Is(err, fs.ErrNotExist) {
		return "this kernel has no " + s.Name, true, nil
	}
	if err != nil {
		return "", false, err
	}
	return s.Name + " = " + value, value == s.Value || s.OK != nil && s.OK(value), nil
}

func (h *Host) sysctl(name string) (string, error) {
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

func (s Sysctl) save(_ context.Context, h *Host) (system, error) {
	value, err := h.sysctl(s.Name)
	return system{Kind: "sysctl", Name: s.Name, Was: value, Left: s.Value}, err
}

func (s Sysctl) apply(_ context.Context, h *Host) error { return h.setSysctl(s.Name, s.Value) }

// Unit is the state of a systemd unit. One that is not there is as wanted, unless
// it has to be enabled.
type Unit struct {
	Name  string
	State UnitState
}

// UnitState is what a unit should be.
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
	// Both exit non-zero for most of their answers.
	enabled, err := h.Run(ctx, "systemctl", "is-enabled", name)
	if enabled = strings.TrimSpace(enabled); enabled == "" {
		if err == nil || strings.Contains(err.Error(), "No such file") || strings.Contains(err.Error(), "not found") || strings.Contains(err.Error(), "does not exist") {
			enabled = "not-found"
		} else {
			return "", fmt.Errorf("look at unit %s: %w", name, err)
		}
	}
	active, _ := h.Run(ctx, "systemctl", "is-active", name)
	if active = strings.TrimSpace(active); active != "active" && active != "activating" && active != "reloading" {
		active = "inactive" // failed too: there is nothing to come back to
	} else {
		active = "active"
	}
	return enabled + " " + active, nil
}

// Found implements Item.
func (u Unit) Found(ctx context.Context, h *Host) (string, bool, error) {
	state, err := h.unitState(ctx, u.Name)
	if err != nil {
		return "", false, err
	}
	enabled, active, _ := strings.Cut(state, " ")
	on := strings.HasPrefix(enabled, "enabled") || enabled == "static" || enabled == "indirect" || enabled == "generated" || enabled == "alias"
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

func (u Unit) save(ctx context.Context, h *Host) (system, error) {
	state, err := h.unitState(ctx, u.Name)
	if err != nil {
		return system{}, err
	}
	links, err := h.unitLinks(u.Name)
	return system{Kind: "unit", Name: u.Name, Was: state, Left: string(u.State), Links: links}, err
}

// unitLinks returns the links below /etc that enable or mask a unit, those of its
// init script among them, with where they lead.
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
			if err != nil { // no link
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
		// A mask is the operator's word, but the rule wants it gone: revert puts it back.
		_, err1 := h.Run(ctx, "systemctl", "unmask", u.Name)
		_, err2 := h.Run(ctx, "systemctl", "enable", "--now", u.Name)
		err = errors.Join(err1, err2)
	case Disabled:
		_, err = h.Run(ctx, "systemctl", "disable", "--now", u.Name)
	case Masked:
		_, err = h.Run(ctx, "systemctl", "mask", "--now", u.Name)
	}
	if err != nil {
		return fmt.Errorf("have unit %s %s: %w", u.Name, u.State, err)
	}
	return nil
}

// restoreUnit puts the links back as they were, and has the unit run or not.
func (h *Host) restoreUnit(ctx context.Context, s system) error {
	now, err := h.unitLinks(s.Name)
	if err != nil {
		return err
	}
	for _, path := range slices.Sorted(maps.Keys(now)) {
		if _, was := s.Links[path]; !was {
			if err := h.setPath(path, pathState{Type: absent}); err != nil {
				return err
			}
		}
	}
	for _, path := range slices.Sorted(maps.Keys(s.Links)) {
		if now[path] == s.Links[path] {
			continue
		}
		if err := os.MkdirAll(filepath.Dir(h.Path(path)), 0o755); err != nil {
			return fmt.Errorf("make directory of %s: %w", path, err)
		}
		if err := h.setPath(path, pathState{Type: link, Target: s.Links[path]}); err != nil {
			return err
		}
	}
	if _, err := h.Run(ctx, "systemctl", "daemon-reload"); err != nil {
		return fmt.Errorf("restore unit %s: %w", s.Name, err)
	}
	verb := "stop"
	if strings.HasSuffix(s.Was, " active") {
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

// Command is state that a command prints and another sets, such as the ageing of
// an account. The commands must not need a shell.
type Command struct {
	Name string                  // identity
	Want string                  // what Get has to print, without white space around it
	OK   func(found string) bool // whether another answer is as good; nil: none is
	Get  []string
	Set  func(value string) [][]string // the commands that bring an answer of Get about
	// Boot says that a boot makes it anew, and perhaps in other words: what is there
	// then was changed by nobody.
	Boot bool
}

// Key implements Item.
func (c Command) Key() string { return "command " + c.Name }

// Wanted implements Item.
func (c Command) Wanted() string { return c.Name + ": " + c.Want }

func (h *Host) ask(ctx context.Context, command []string) (string, error) {
	out, err := h.Run(ctx, command...)
	return strings.TrimSpace(out), err
}

// Found implements Item.
func (c Command) Found(ctx context.Context, h *Host) (string, bool, error) {
	value, err := h.ask(ctx, c.Get)
	if err != nil {
		return "", false, err
	}
	return c.Name + ": " + value, value == c.Want || c.OK != nil && c.OK(value), nil
}

func (c Command) service() *Service { return nil }

func (c Command) save(ctx context.Context, h *Host) (system, error) {
	value, err := h.ask(ctx, c.Get)
	if err != nil {
		return system{}, err
	}
	return system{Kind: "command", Name: c.Name, Was: value, Left: c.Want, Get: c.Get, Undo: c.Set(value), Boot: c.Boot}, nil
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

// Probe only looks: at what is in force once the other items of its rule hold, or
// at something that pgha leaves to the operator.
type Probe struct {
	Name string
	Want string
	Look func(context.Context, *Host) (found string, ok bool, err error)
}

// Key implements Item.
func (p Probe) Key() string { return "probe " + p.Name }

// Wanted implements Item.
func (p Probe) Wanted() string { return p.Want }

// Found implements Item.
func (p Probe) Found(ctx context.Context, h *Host) (string, bool, error) { return p.Look(ctx, h) }

// current returns the state of what a saved one is about, in the same words as
// its Was and Left, without changing anything.
func (h *Host) current(ctx context.Context, s system) (string, error) {
	switch s.Kind {
	case "sysctl":
		return h.sysctl(s.Name)
	case "unit":
		return h.unitState(ctx, s.Name)
	case "command":
		return h.ask(ctx, s.Get)
	case "mode":
		return h.perm(s.Name)
	case "postgres":
		return h.ownParameters(ctx, s)
	}
	return s.Left, nil // packages: purging checks for itself
}

// restore brings a saved state back; one that is there already is left alone.
func (h *Host) restore(ctx context.Context, s system, force bool) error {
	h.step("before restore of " + s.Kind + " " + s.Name)
	switch s.Kind {
	case "sysctl":
		if err := h.setSysctl(s.Name, s.Was); !errors.Is(err, fs.ErrNotExist) {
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
	return fmt.Errorf("the record has a %q, which this version does not know: use the version of pgha that applied it", s.Kind)
}
