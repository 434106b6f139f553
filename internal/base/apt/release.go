package apt

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"pgha/internal/base/host"
	"pgha/internal/base/run"
)

// OlderReleaseFor returns the Debian release that ships a PostgreSQL major version, if it is older than the system s.
func OlderReleaseFor(major int, s host.System) (d host.System, older bool) {
	i := slices.IndexFunc(host.Systems, func(d host.System) bool { return d.ID == host.Debian && d.Postgres == major })
	if s.ID != host.Debian || i < 0 || MajorVersion(s.Version) <= MajorVersion(host.Systems[i].Version) {
		return host.System{}, false
	}
	return host.Systems[i], true
}

// LacksSource reports whether apt has working sources but none for this major version.
func LacksSource(ctx context.Context, major int) bool {
	server := fmt.Sprintf("postgresql-%d", major)
	known, err := Candidates(ctx, server, "postgresql-common")
	return err == nil && known["postgresql-common"].InRepository && !known[server].InRepository
}

// sourceFiles returns the paths of the apt files that add an older release for a major version.
func sourceFiles(apt string, major int) (sources, pins string) {
	name := fmt.Sprintf("pgha-postgresql-%d", major)
	return filepath.Join(apt, "sources.list.d", name+".sources"), filepath.Join(apt, "preferences.d", name+".pref")
}

// RemoveSources deletes the apt sources added for older releases. An end-of-life release would make every update fail.
func RemoveSources() error { return removeSources("/etc/apt", nil) }

// removeSources spares the sources of the versions in keep.
func removeSources(apt string, keep []host.PG) error {
	var errs []error
	for _, d := range host.Systems {
		if slices.ContainsFunc(keep, func(pg host.PG) bool { return pg.Major == d.Postgres }) {
			continue
		}
		sources, pins := sourceFiles(apt, d.Postgres)
		for _, path := range []string{sources, pins} {
			if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
				errs = append(errs, fmt.Errorf("remove the apt source for Debian %s: %w", d.Version, err))
			}
		}
	}
	return errors.Join(errs...)
}

// addSources adds apt sources for the unavailable PostgreSQL major versions in names: PGDG if pgdg is set, or an older Debian
// release. apt's lists must be current.
func addSources(ctx context.Context, names []string, pgdg *PGDG, written *fileChanges, out io.Writer) error {
	for _, name := range names {
		m := packageMajorRE.FindStringSubmatch(name)
		if m == nil {
			continue
		}
		major, _ := strconv.Atoi(m[1])
		d, older := OlderReleaseFor(major, host.LocalSystem())
		if !older && pgdg == nil || !LacksSource(ctx, major) {
			continue
		}
		if pgdg != nil {
			return pgdg.addSource(ctx, written, out)
		}
		list, err := indexTargets(ctx)
		if err != nil {
			return err
		}
		sources, pins := sourceFiles("/etc/apt", major)
		fmt.Fprintf(out, "PostgreSQL %d comes from Debian %s: adding the apt source %s\n", major, d.Version, sources)
		for path, text := range map[string]string{sources: renderSources(list, d), pins: renderPins(d)} {
			if err := written.write(path, []byte(text)); err != nil {
				return fmt.Errorf("add the apt source for Debian %s: %w", d.Version, err)
			}
		}
		if _, err := indexTargets(ctx); err != nil { // invalid sources would break apt entirely
			return fmt.Errorf("add the apt source for Debian %s: %w", d.Version, err)
		}
	}
	return nil
}

// indexTargets lists apt's sources from Debian itself, one per line: mirror, release, component and keys. Other vendors use the
// same release and component names.
func indexTargets(ctx context.Context) (string, error) {
	return run.Output(ctx, "apt-get", "indextargets", "--format", "$(REPO_URI) $(RELEASE) $(COMPONENT) $(SIGNED_BY)",
		"Identifier: Packages", "Origin: Debian")
}

// renderSources returns a sources file for release d on the host's own mirrors. targets is the output of indexTargets.
func renderSources(targets string, d host.System) string {
	const keys = "/usr/share/keyrings/debian-archive-keyring.gpg"
	var out strings.Builder
	fmt.Fprintf(&out, "# Written by pgha: PostgreSQL %d is of Debian %s, and gets its updates from there.\n", d.Postgres, d.Version)
	seen := map[string]bool{}
	write := func(mirror, suite, signed string) {
		if seen[suite] {
			return
		}
		seen[suite] = true
		fmt.Fprintf(&out, "\nTypes: deb\nURIs: %s\nSuites: %s\nComponents: main\n", mirror, suite)
		if signed != "" {
			fmt.Fprintf(&out, "Signed-By: %s\n", signed)
		}
	}
	for line := range strings.Lines(targets) {
		f := strings.Fields(line)
		if len(f) < 3 || f[2] != "main" {
			continue
		}
		for _, current := range host.Systems {
			if rest, ok := strings.CutPrefix(f[1], current.Codename); ok && (rest == "" || rest == "-updates" || rest == "-security") {
				signed := strings.Join(f[3:], " ")
				if strings.HasPrefix(signed, "$(") { // unexpanded, so not set
					signed = ""
				} else if signed != "" && !strings.HasPrefix(signed, "/") { // inline keys
					signed = keys
				}
				write(f[0], d.Codename+rest, signed)
			}
		}
	}
	if !seen[d.Codename] { // the host uses "stable" or another kind of source
		write("http://deb.debian.org/debian", d.Codename, keys)
		write("http://deb.debian.org/debian-security", d.Codename+"-security", keys)
	}
	return out.String()
}

// renderPins returns apt preferences that limit release d to packages that the host's release lacks.
func renderPins(d host.System) string {
	return fmt.Sprintf("# Written by pgha: from Debian %s comes only what no other source has.\nPackage: *\nPin: release n=%s*\nPin-Priority: 100\n", d.Version, d.Codename)
}
