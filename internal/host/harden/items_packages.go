package harden

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Packages are installed with apt. Revert purges those that were not installed
// before, with what came with them.
type Packages struct {
	Names []string
	// Touches are paths that the packages' own scripts change: they are restored
	// after the packages are gone, as those scripts do not do it exactly.
	Touches []string
}

// Key implements Item.
func (p Packages) Key() string { return "packages " + strings.Join(p.Names, " ") }

// Wanted implements Item.
func (p Packages) Wanted() string { return "installed: " + strings.Join(p.Names, ", ") }

// Found implements Item.
func (p Packages) Found(ctx context.Context, h *Host) (string, bool, error) {
	var missing []string
	for _, name := range p.Names {
		ok, err := h.Installed(ctx, name)
		if err != nil {
			return "", false, err
		}
		if !ok {
			missing = append(missing, name)
		}
	}
	if len(missing) > 0 {
		return "not installed: " + strings.Join(missing, ", "), false, nil
	}
	return p.Wanted(), true, nil
}

func (p Packages) service() *Service { return nil }

var aptInstall = []string{"apt-get", "install", "--yes", "--quiet", "--no-install-recommends", "--option=Dpkg::Options::=--force-confold", "--option=DPkg::Lock::Timeout=300"}

// save asks apt what it would install, which is what revert may purge.
func (p Packages) save(ctx context.Context, h *Host) (system, error) {
	s := system{Kind: "packages", Name: strings.Join(p.Names, " "), Was: "not installed", Left: "installed", Paths: map[string]pathState{}}
	out, err := h.Run(ctx, slices.Concat(aptInstall, []string{"--simulate"}, p.Names)...)
	if err != nil {
		return system{}, fmt.Errorf("ask apt for %s (does the host reach its mirror? apt-get update): %w", s.Name, err)
	}
	for line := range strings.Lines(out) {
		// "Inst NAME (…)" is new, "Inst NAME [OLD] (…)" an upgrade, which stays.
		f := strings.Fields(line)
		if len(f) < 3 || f[0] != "Inst" || strings.HasPrefix(f[2], "[") {
			continue
		}
		state, err := h.packageState(ctx, f[1])
		if err != nil {
			return system{}, err
		}
		if state == "" || state == "not-installed" {
			s.Items = append(s.Items, f[1])
		}
	}
	for _, path := range p.Touches {
		if s.Paths[path], err = h.path(path); err != nil {
			return system{}, err
		}
	}
	return s, nil
}

func (p Packages) apply(ctx context.Context, h *Host) error {
	// Not cut off by a signal: dpkg would have to be repaired by hand.
	if _, err := h.Run(context.WithoutCancel(ctx), slices.Concat(aptInstall, p.Names)...); err != nil {
		return fmt.Errorf("install %s: %w", strings.Join(p.Names, ", "), err)
	}
	return nil
}

// restorePackages purges what pgha had installed, unless something else that is
// installed by now would go with it.
func (h *Host) restorePackages(ctx context.Context, s system, force bool) error {
	foreign := map[string]bool{}
	for path, left := range s.PathsLeft {
		now, err := h.path(path)
		if err != nil {
			return err
		}
		foreign[path] = !force && !now.same(left)
	}
	var ours []string
	for _, name := range s.Items {
		state, err := h.packageState(ctx, name)
		if err != nil {
			return err
		}
		if state != "" && state != "not-installed" {
			ours = append(ours, name)
		}
	}
	if len(ours) > 0 {
		purge := []string{"apt-get", "purge", "--yes", "--quiet", "--option=DPkg::Lock::Timeout=300"}
		out, err := h.Run(ctx, slices.Concat(purge, []string{"--simulate"}, ours)...)
		if err != nil {
			return fmt.Errorf("ask apt to purge %s: %w", strings.Join(ours, " "), err)
		}
		for line := range strings.Lines(out) {
			if f := strings.Fields(line); len(f) > 1 && (f[0] == "Purg" || f[0] == "Remv") && !slices.Contains(ours, f[1]) {
				return fmt.Errorf("purge %s: %s is installed by now and needs it: remove that first, or keep the rule", strings.Join(ours, " "), f[1])
			}
		}
		before, err := h.orphans(ctx)
		if err != nil {
			return err
		}
		if _, err := h.Run(context.WithoutCancel(ctx), slices.Concat(purge, ours)...); err != nil {
			return fmt.Errorf("purge %s: %w", strings.Join(ours, " "), err)
		}
		after, err := h.orphans(ctx)
		if err != nil {
			return err
		}
		for _, name := range after { // not every package stops what it has started
			if slices.Contains(before, name) {
				continue
			}
			if _, err := h.Run(ctx, "systemctl", "stop", name); err != nil {
				return fmt.Errorf("stop %s, whose package is gone: %w", name, err)
			}
		}
	}
	for _, path := range slices.Sorted(maps.Keys(s.Paths)) {
		if foreign[path] { // its own scripts have to do
			continue
		}
		was, err := h.load(s.Paths[path])
		if err != nil {
			return err
		}
		if err := h.setPath(path, was); err != nil {
			return err
		}
	}
	return nil
}

// orphans returns the services that run although they have no unit.
func (h *Host) orphans(ctx context.Context) ([]string, error) {
	out, err := h.Run(ctx, "systemctl", "list-units", "--type=service", "--state=active", "--plain", "--no-legend", "--no-pager")
	if err != nil {
		return nil, fmt.Errorf("look for services without a unit: %w", err)
	}
	var names []string
	for line := range strings.Lines(out) {
		// UNIT LOAD ACTIVE …
		if f := strings.Fields(line); len(f) > 2 && f[1] == "not-found" {
			names = append(names, f[0])
		}
	}
	return names, nil
}
