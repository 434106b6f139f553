package host

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"pgha/internal/base/fsx"
)

// debian is a release of Debian. Each has one major version of PostgreSQL.
type debian struct {
	version  int
	name     string
	postgres int
}

var debians = []debian{{12, "bookworm", 15}, {13, "trixie", 17}}

// formerOf is the release that a major version of PostgreSQL is of, if the host's, as
// /etc/os-release names it, is a later one.
func formerOf(major int, id, version string) (d debian, former bool) {
	own, err := strconv.Atoi(version)
	i := slices.IndexFunc(debians, func(d debian) bool { return d.postgres == major })
	if id != "debian" || err != nil || i < 0 || own <= debians[i].version {
		return debian{}, false
	}
	return debians[i], true
}

// FormerRelease names the release of Debian whose PostgreSQL has this major version, if apt
// on this host, which runs a later one, has no updates for it; else it is "".
func FormerRelease(ctx context.Context, major int) string {
	id, version, _, err := OSRelease()
	if err != nil {
		return ""
	}
	d, former := formerOf(major, id, version)
	if !former || !lacksSource(ctx, major) {
		return ""
	}
	return fmt.Sprintf("Debian %d", d.version)
}

// lacksSource says whether apt could get everything but this major version.
func lacksSource(ctx context.Context, major int) bool {
	server := fmt.Sprintf("postgresql-%d", major)
	known, err := Candidates(ctx, server, "postgresql-common")
	return err == nil && known["postgresql-common"].Repository && !known[server].Repository
}

// sourceFiles are where apt is told of a former release for the sake of a major version.
func sourceFiles(apt string, major int) (sources, pins string) {
	name := fmt.Sprintf("pgha-postgresql-%d", major)
	return filepath.Join(apt, "sources.list.d", name+".sources"), filepath.Join(apt, "preferences.d", name+".pref")
}

// RemoveSources has apt forget the former releases that it was told of. One that is not supported
// any more would have each update fail.
func RemoveSources() error { return removeSources("/etc/apt", nil) }

// removeSources leaves those of the PostgreSQLs to keep.
func removeSources(apt string, keep []PG) error {
	var errs []error
	for _, d := range debians {
		if slices.ContainsFunc(keep, func(pg PG) bool { return pg.Major == d.postgres }) {
			continue
		}
		sources, pins := sourceFiles(apt, d.postgres)
		for _, path := range []string{sources, pins} {
			if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
				errs = append(errs, fmt.Errorf("have apt forget Debian %d: %w", d.version, err))
			}
		}
	}
	return errors.Join(errs...)
}

// addFormer has apt know the release of each major version of PostgreSQL among packages that
// it cannot get, and says whether it did. Its lists must be new.
func addFormer(ctx context.Context, names []string, out io.Writer) (added bool, err error) {
	id, version, _, err := OSRelease()
	if err != nil {
		return false, nil // apt says what it lacks
	}
	for _, name := range names {
		m := ofMajor.FindStringSubmatch(name)
		if m == nil {
			continue
		}
		major, _ := strconv.Atoi(m[1])
		d, former := formerOf(major, id, version)
		if !former || !lacksSource(ctx, major) {
			continue
		}
		list, err := indexTargets(ctx)
		if err != nil {
			return added, err
		}
		sources, pins := sourceFiles("/etc/apt", major)
		fmt.Fprintf(out, "PostgreSQL %d is of Debian %d: %s has apt find it there\n", major, d.version, sources)
		for path, text := range map[string]string{sources: formerSources(list, d), pins: formerPins(d)} {
			if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
				return added, fmt.Errorf("tell apt of Debian %d: %w", d.version, err)
			}
			if err := fsx.WriteFile(path, []byte(text), 0o644, fsx.KeepOwner, fsx.KeepOwner); err != nil {
				return added, fmt.Errorf("tell apt of Debian %d: %w", d.version, err)
			}
		}
		if _, err := indexTargets(ctx); err != nil { // apt would do nothing at all any more
			return added, errors.Join(fmt.Errorf("tell apt of Debian %d: %w", d.version, err), os.Remove(sources), os.Remove(pins))
		}
		added = true
	}
	return added, nil
}

// indexTargets lists apt's sources of Debian itself: a mirror, a release, a component and keys a line.
// Other vendors use the same release and component names.
func indexTargets(ctx context.Context) (string, error) {
	out, err := exec.CommandContext(ctx, "apt-get", "indextargets", "--format", "$(REPO_URI) $(RELEASE) $(COMPONENT) $(SIGNED_BY)",
		"Identifier: Packages", "Origin: Debian").Output()
	if err != nil {
		return "", fmt.Errorf("ask apt for its sources: %w", err)
	}
	return string(out), nil
}

// formerSources are the host's own mirrors, with a former release in place of its own.
// targets are apt's, a line each.
func formerSources(targets string, d debian) string {
	const keys = "/usr/share/keyrings/debian-archive-keyring.gpg"
	var out strings.Builder
	fmt.Fprintf(&out, "# Written by pgha: PostgreSQL %d is of Debian %d, and gets its updates from there.\n", d.postgres, d.version)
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
		for _, own := range debians {
			if rest, is := strings.CutPrefix(f[1], own.name); is && (rest == "" || rest == "-updates" || rest == "-security") {
				signed := strings.Join(f[3:], " ")
				if strings.HasPrefix(signed, "$(") { // apt has nothing to put there
					signed = ""
				} else if signed != "" && !strings.HasPrefix(signed, "/") { // the keys themselves
					signed = keys
				}
				write(f[0], d.name+rest, signed)
			}
		}
	}
	if !seen[d.name] { // the host calls its release stable, or has another way to it
		write("http://deb.debian.org/debian", d.name, keys)
		write("http://deb.debian.org/debian-security", d.name+"-security", keys)
	}
	return out.String()
}

// formerPins let nothing come from a former release that the host's own has.
func formerPins(d debian) string {
	return fmt.Sprintf("# Written by pgha: from Debian %d comes only what no other source has.\nPackage: *\nPin: release n=%s*\nPin-Priority: 100\n", d.version, d.name)
}
