package harden

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Packages are installed with apt. Revert purges the newly installed packages and dependencies.
type Packages struct {
	Names []string
	// ModifiedPaths are changed by the packages' maintainer scripts. Revert restores them after the purge, because the scripts do
	// not restore them exactly.
	ModifiedPaths []string
}

// Key implements Item.
func (p Packages) Key() string { return "packages " + strings.Join(p.Names, " ") }

// Wanted implements Item.
func (p Packages) Wanted() string { return "installed: " + strings.Join(p.Names, ", ") }

// Inspect implements Item.
func (p Packages) Inspect(ctx context.Context, h *Host) (string, bool, error) {
	var missing []string
	for _, name := range p.Names {
		ok, err := h.IsInstalled(ctx, name)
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

var aptInstall = []string{"apt-get", "install", "--yes", "--quiet", "--no-install-recommends",
	"--option=Dpkg::Options::=--force-confold", "--option=DPkg::Lock::Timeout=300"}

// save simulates the installation to record the packages that a revert may purge.
func (p Packages) save(ctx context.Context, h *Host) (systemState, error) {
	s := systemState{Kind: "packages", Name: strings.Join(p.Names, " "), Original: "not installed",
		Applied: "installed", Paths: map[string]pathState{}}
	out, err := h.Run(ctx, slices.Concat(aptInstall, []string{"--simulate"}, p.Names)...)
	if err != nil {
		return systemState{}, fmt.Errorf("ask apt for %s (does the host reach its mirror? apt-get update): %w", s.Name, err)
	}
	for line := range strings.Lines(out) {
		// "Inst NAME (…)" is new, "Inst NAME [OLD] (…)" an upgrade, which stays.
		f := strings.Fields(line)
		if len(f) < 3 || f[0] != "Inst" || strings.HasPrefix(f[2], "[") {
			continue
		}
		state, err := h.packageState(ctx, f[1])
		if err != nil {
			return systemState{}, err
		}
		if state == "" || state == "not-installed" {
			s.Items = append(s.Items, f[1])
		}
	}
	for _, path := range p.ModifiedPaths {
		s.Paths[path], err = h.readState(path)
		if err != nil {
			return systemState{}, err
		}
	}
	return s, nil
}

func (p Packages) apply(ctx context.Context, h *Host) error {
	// Ignore cancellation: an interrupted dpkg needs manual repair.
	if _, err := h.Run(context.WithoutCancel(ctx), slices.Concat(aptInstall, p.Names)...); err != nil {
		return fmt.Errorf("install %s: %w", strings.Join(p.Names, ", "), err)
	}
	return nil
}

// restorePackages purges the packages that pgha installed. It fails if that would remove any other package.
func (h *Host) restorePackages(ctx context.Context, s systemState, force bool) error {
	changedExternally := map[string]bool{}
	for path, applied := range s.AppliedPaths {
		current, err := h.readState(path)
		if err != nil {
			return err
		}
		changedExternally[path] = !force && !current.equal(applied)
	}
	var toPurge []string
	for _, name := range s.Items {
		state, err := h.packageState(ctx, name)
		if err != nil {
			return err
		}
		if state != "" && state != "not-installed" {
			toPurge = append(toPurge, name)
		}
	}
	if len(toPurge) > 0 {
		purge := []string{"apt-get", "purge", "--yes", "--quiet", "--option=DPkg::Lock::Timeout=300"}
		out, err := h.Run(ctx, slices.Concat(purge, []string{"--simulate"}, toPurge)...)
		if err != nil {
			return fmt.Errorf("ask apt to purge %s: %w", strings.Join(toPurge, " "), err)
		}
		for line := range strings.Lines(out) {
			if f := strings.Fields(line); len(f) > 1 && (f[0] == "Purg" || f[0] == "Remv") && !slices.Contains(toPurge, f[1]) {
				return fmt.Errorf("purge %s: required by %s, which was installed later: remove that first, or keep the rule",
					strings.Join(toPurge, " "), f[1])
			}
		}
		before, err := h.orphanedServices(ctx)
		if err != nil {
			return err
		}
		if _, err := h.Run(context.WithoutCancel(ctx), slices.Concat(purge, toPurge)...); err != nil {
			return fmt.Errorf("purge %s: %w", strings.Join(toPurge, " "), err)
		}
		after, err := h.orphanedServices(ctx)
		if err != nil {
			return err
		}
		for _, name := range after { // some packages leave their services running
			if slices.Contains(before, name) {
				continue
			}
			if _, err := h.Run(ctx, "systemctl", "stop", name); err != nil {
				return fmt.Errorf("stop %s, whose package is gone: %w", name, err)
			}
		}
	}
	for _, path := range slices.Sorted(maps.Keys(s.Paths)) {
		if changedExternally[path] { // rely on the maintainer scripts
			continue
		}
		original, err := h.loadContent(s.Paths[path])
		if err != nil {
			return err
		}
		if err := h.writeState(path, original); err != nil {
			return err
		}
	}
	return nil
}

// orphanedServices returns the running services that have no unit file.
func (h *Host) orphanedServices(ctx context.Context) ([]string, error) {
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
