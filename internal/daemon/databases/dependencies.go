package databases

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/pg/postgres"
)

const (
	// maxListedMissing limits the missing dependencies that get their own line in status.
	maxListedMissing = 5
	// maxListedDatabases limits the databases that one line names.
	maxListedDatabases = 3
)

// dependencyState is the result of the last scan.
type dependencyState struct {
	missing      []api.Lack
	packages     map[string]string // local OS package of each library in use
	unlogged     postgres.UnloggedTables
	unscanned    int      // number of databases
	unresponsive []string // database names
	libraries    []string // the files that the databases' functions are in
}

// dependencyMonitor checks that this host has the locales, libraries and files that the databases need, before it has to serve them.
type dependencyMonitor struct {
	m                      *Manager
	scanner                *postgres.DependencyScanner
	packages, peerPackages map[string]string
	reported               map[string]bool
}

func (m *Manager) newDependencyMonitor() *dependencyMonitor {
	return &dependencyMonitor{m: m, scanner: postgres.NewDependencyScanner(m.localServer(), m.n.ReadLocalPostgres),
		packages: map[string]string{}, peerPackages: map[string]string{}, reported: map[string]bool{}}
}

// report publishes the missing dependencies. After an error, the last result remains.
func (d *dependencyMonitor) report(ctx context.Context, in postgres.Inspection) error {
	found, err := d.scanner.Scan(ctx, in)
	if err != nil {
		return err
	}
	findPackages(found.Dependencies, d.packages)
	maps.Copy(d.peerPackages, d.m.peerPackages())
	missing := missingDependencies(d.m.n.Config.Name, found, d.peerPackages)
	d.m.mu.Lock()
	d.m.dependencies = dependencyState{missing: missing, packages: maps.Clone(d.packages), unlogged: found.Unlogged,
		unscanned: found.Unscanned, unresponsive: found.Unresponsive, libraries: usedLibraries(found)}
	d.m.mu.Unlock()
	d.m.reportMissing(ctx, missing, d.reported)
	return nil
}

func usedLibraries(s postgres.DependencyReport) (files []string) {
	for _, dep := range s.Dependencies {
		if dep.Kind == postgres.DependencyLibrary && !dep.Missing {
			files = append(files, dep.Name)
		}
	}
	return files
}

// problemMoreMissing is the key of the problem that counts the unlisted dependencies.
const problemMoreMissing = "databases"

// DependencyProblemKeys returns the keys of the problems that reportMissing sets.
func (m *Manager) DependencyProblemKeys() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	keys := []string{problemMoreMissing}
	for _, l := range m.dependencies.missing {
		keys = append(keys, l.What)
	}
	return keys
}

// reportMissing records the first few missing dependencies as conditions, and clears those in recorded that have ended.
func (m *Manager) reportMissing(ctx context.Context, missing []api.Lack, recorded map[string]bool) {
	if ctx.Err() != nil {
		return
	}
	current := map[string]api.Lack{}
	for i, l := range missing {
		if i == maxListedMissing {
			text := fmt.Sprintf("this host lacks %d more dependencies", len(missing)-i)
			current[problemMoreMissing] = api.Lack{What: problemMoreMissing, Text: text, Mend: "pgha doctor"}
			break
		}
		current[l.What] = l
	}
	for subject := range recorded {
		if _, ok := current[subject]; !ok {
			m.n.RecordCondition(api.Condition{Code: api.CodeDependencyMissing, Subject: subject}, nil)
			delete(recorded, subject)
		}
	}
	for subject, l := range current {
		m.n.RecordCondition(l.Condition(), errors.New(l.Text))
		recorded[subject] = true
	}
}

// missingDependencies describes the impact and remedy of each missing dependency. packages maps libraries and extensions to their
// OS packages on other nodes.
func missingDependencies(self string, s postgres.DependencyReport, packages map[string]string) []api.Lack {
	var out []api.Lack
	for _, dep := range s.Dependencies {
		if !dep.Missing {
			continue
		}
		l := api.Lack{Kind: dep.Kind}
		name := libraryName(dep.Name)
		dbNames := formatDatabases(dep.Databases)
		switch dep.Kind {
		case postgres.DependencyLocale:
			l.What = "locale " + dep.Name
			l.Fails = fmt.Sprintf("cannot open %s: it has no locale %s", dbNames, dep.Name)
			l.Text = fmt.Sprintf("this host has no such locale, so connections to %s fail here", dbNames)
			// The server reads the list of locales at startup.
			l.Mend = localeRemedy(dep.Name) + "; pgha restart " + self
		case postgres.DependencyCollation:
			l.What = "locale " + dep.Name
			l.Fails = fmt.Sprintf("cannot sort or format by the locale %s in %s", dep.Name, dbNames)
			l.Text = fmt.Sprintf("this host has no such locale, so queries that use it in %s fail here", dbNames)
			l.Mend = localeRemedy(dep.Name) + "; pgha restart " + self
		case postgres.DependencyLibrary:
			l.What = "library " + name
			l.Fails = fmt.Sprintf("has no library %s, which %s uses", name, dbNames)
			l.Text = fmt.Sprintf("this host has no such library, so calls to it in %s fail here", dbNames)
			l.Mend = libraryRemedy(dep.Name, packages)
		case postgres.DependencySessionPreload:
			l.What = "library " + name
			l.Fails = fmt.Sprintf("rejects connections to %s: it has no library %s", dbNames, name)
			l.Text = fmt.Sprintf("this host has no such library, so connections to %s fail here", dbNames)
			l.Mend = preloadRemedy(dep.Name, dep.Databases, packages)
		case postgres.DependencySharedPreload:
			l.What = "library " + name
			l.Text = "this host has no such library any more, and PostgreSQL does not start again without it (shared_preload_libraries)"
			l.Mend = libraryRemedy(dep.Name, packages)
		case postgres.DependencyExtension:
			if dep.Have == "" && slices.ContainsFunc(s.Dependencies, func(o postgres.Dependency) bool {
				return o.Missing && o.Kind == postgres.DependencyLibrary && strings.HasPrefix(libraryName(o.Name), dep.Name)
			}) {
				continue // already reported as a missing library
			}
			l = describeMissingExtension(l, dep, dbNames, packages)
		case postgres.DependencyDictionary:
			dir, file := filepath.Split(dep.Name)
			l.What = "dictionary " + file
			l.Fails = fmt.Sprintf("has no dictionary %s, which %s uses for text search", file, dbNames)
			l.Text = fmt.Sprintf("%s has no such file here, so text searches and writes that use it in %s fail",
				filepath.Clean(dir), dbNames)
			l.Mend = "copy it from the other data node, or install its package as there"
		case postgres.DependencyTablespace:
			l.What = "table space in " + dep.Name
			l.Fails = "has no directory " + dep.Name + " for a tablespace"
			l.Text = "this host has no such directory, but a tablespace needs it"
			l.Mend = "mount the disk that holds " + dep.Name
			if s.Recovery { // a primary may have the only copy
				l.Mend += ", or rebuild the node: pgha reinit " + self
			}
		case postgres.DependencyAccess:
			l.What = dbNames
			l.Fails = fmt.Sprintf("cannot open %s: %s", dbNames, dep.Name)
			l.Text = fmt.Sprintf("connections to %s fail here: %s", dbNames, dep.Name)
			l.Mend = "pgha logs postgres"
		case postgres.DependencyCollationVersion:
			var reported bool
			if l, reported = describeCollationMismatch(dep, s.Recovery); !reported {
				continue
			}
		}
		out = append(out, l)
	}
	// Entries that would break clients come first.
	slices.SortStableFunc(out, func(a, b api.Lack) int { return boolInt(a.Fails == "") - boolInt(b.Fails == "") })
	return out
}

func boolInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

func describeMissingExtension(l api.Lack, dep postgres.Dependency, dbNames string, packages map[string]string) api.Lack {
	l.What = "extension " + dep.Name
	l.Mend = "install its package on this host, as on the other data node"
	if p := packages[extensionKeyPrefix+dep.Name]; p != "" {
		l.Mend = "apt install " + p
	}
	if dep.Have == "" {
		l.Text = fmt.Sprintf("this host does not have the extension of %s: it cannot be updated or restored here", dbNames)
		return l
	}
	l.Fails = fmt.Sprintf("has version %s of the extension %s, and %s uses %s", dep.Have, dep.Name, dbNames, dep.Want)
	l.Text = fmt.Sprintf("%s uses version %s, and this host has %s: newer features fail here", dbNames, dep.Want, dep.Have)
	return l
}

func formatDatabases(names []string) string {
	switch {
	case len(names) == 0:
		return "all databases"
	case len(names) == 1:
		return "database " + names[0]
	case len(names) > maxListedDatabases:
		return fmt.Sprintf("databases %s and %d more", strings.Join(names[:maxListedDatabases], ", "), len(names)-maxListedDatabases)
	}
	return "databases " + strings.Join(names, ", ")
}
