package databases

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

const (
	// needsEvery is the pause between looks at what the databases need of this host, and
	// lacksEvery while something lacks, that somebody may be about to mend, or there are
	// databases of which nothing is known yet.
	needsEvery = 20 * time.Second
	lacksEvery = 4 * time.Second
	// lacksTold is how many lacks have a line of their own in status.
	lacksTold = 5
	// namesTold is how many databases are named in one.
	namesTold = 3
)

// needs is what the databases of this node need, and lack.
type needs struct {
	lacks    []api.Lack
	packages map[string]string // in which this host has the libraries that are used
	unlogged postgres.Unlogged
	unseen   int      // databases of which nothing is known yet
	silent   []string // those that have not answered
}

// SeekNeeds finds out whether this host has what the databases need, before it has to
// serve them.
func (d *Databases) SeekNeeds(ctx context.Context) error {
	surveyor := postgres.NewSurveyor(postgres.ReaderConfig{SocketDir: d.n.Paths.PostgresSocket(), Port: d.n.Config.Ports.Postgres, User: patroni.Superuser})
	var next time.Time
	var seen postgres.Survey
	packages, elsewhere, told := map[string]string{}, map[string]string{}, map[string]bool{}
	for node.WaitTick(ctx, time.Second) {
		if k := d.host.Watcher.Latest().Kind; k != postgres.Primary && k != postgres.Recovery {
			continue // what keeps it from starting is told elsewhere
		}
		if time.Now().After(next) {
			begin := time.Now()
			found, err := surveyor.Look(ctx)
			next = begin.Add(needsEvery)
			if len(told) > 0 || found.Unseen > 0 {
				next = begin.Add(lacksEvery)
			}
			if ctx.Err() != nil {
				continue
			}
			if err != nil {
				d.n.Log.Debug("cannot see what the databases need", "err", err)
				continue // nothing has become known
			}
			findPackages(found.Needs, packages)
			seen = found
		}
		// The other nodes may say only later how their packages are called.
		maps.Copy(elsewhere, d.othersPackages())
		lacks := lacksOf(d.n.Config.Name, seen, elsewhere)
		d.mu.Lock()
		d.needs = needs{lacks, maps.Clone(packages), seen.Unlogged, seen.Unseen, seen.Silent}
		d.mu.Unlock()
		d.tellLacks(ctx, lacks, told)
	}
	return nil
}

// partMore is the problem that counts what is not told by name.
const partMore = "databases"

// Lacking names the problems that tellLacks makes.
func (d *Databases) Lacking() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	parts := []string{partMore}
	for _, l := range d.needs.lacks {
		parts = append(parts, l.What)
	}
	return parts
}

// tellLacks records the first few missing dependencies as conditions, and clears those in recorded that have ended.
func (d *Databases) tellLacks(ctx context.Context, lacks []api.Lack, recorded map[string]bool) {
	if ctx.Err() != nil {
		return
	}
	current := map[string]api.Lack{}
	for i, l := range lacks {
		if i == lacksTold {
			text := fmt.Sprintf("this host lacks %d things more that they need", len(lacks)-i)
			current[partMore] = api.Lack{What: partMore, Text: text, Mend: "pgha doctor"}
			break
		}
		current[l.What] = l
	}
	for subject := range recorded {
		if _, ok := current[subject]; !ok {
			d.n.RecordCondition(api.Condition{Code: api.CodeDependencyMissing, Subject: subject}, nil)
			delete(recorded, subject)
		}
	}
	for subject, l := range current {
		d.n.RecordCondition(l.Condition(), errors.New(l.Text))
		recorded[subject] = true
	}
}

// lacksOf says what it means that a host lacks what databases need, and what to do.
// packages are those in which other nodes have libraries and extensions.
func lacksOf(self string, s postgres.Survey, packages map[string]string) []api.Lack {
	var out []api.Lack
	for _, need := range s.Needs {
		if !need.Missing {
			continue
		}
		l := api.Lack{Kind: need.Kind}
		name := libraryName(need.Name)
		in := databasesText(need.Databases)
		switch need.Kind {
		case postgres.NeedLocale:
			l.What = "locale " + need.Name
			l.Fails = fmt.Sprintf("cannot open %s: it has no locale %s", in, need.Name)
			l.Text = fmt.Sprintf("this host has no such locale, so nobody can open %s here", in)
			// The server has read the list of locales when it started.
			l.Mend = localeRemedy(need.Name) + "; pgha restart " + self
		case postgres.NeedCollation:
			l.What = "locale " + need.Name
			l.Fails = fmt.Sprintf("cannot sort or format by the locale %s in %s", need.Name, in)
			l.Text = fmt.Sprintf("this host has no such locale, and what sorts or formats by it in %s fails here", in)
			l.Mend = localeRemedy(need.Name) + "; pgha restart " + self
		case postgres.NeedLibrary:
			l.What = "library " + name
			l.Fails = fmt.Sprintf("has no library %s, which %s uses", name, in)
			l.Text = fmt.Sprintf("this host has no such library, and what %s calls of it fails here", in)
			l.Mend = libraryRemedy(need.Name, packages)
		case postgres.NeedPreload:
			l.What = "library " + name
			l.Fails = fmt.Sprintf("lets nobody into %s: it has no library %s", in, name)
			l.Text = fmt.Sprintf("this host has no such library, and without it no session of %s begins here", in)
			l.Mend = libraryRemedy(need.Name, packages)
		case postgres.NeedStart:
			l.What = "library " + name
			l.Text = "this host has no such library any more, and PostgreSQL does not start again without it (shared_preload_libraries)"
			l.Mend = libraryRemedy(need.Name, packages)
		case postgres.NeedExtension:
			if need.Have == "" && slices.ContainsFunc(s.Needs, func(o postgres.Need) bool {
				return o.Missing && o.Kind == postgres.NeedLibrary && strings.HasPrefix(libraryName(o.Name), need.Name)
			}) {
				continue // its library comes with it
			}
			l = extensionLack(l, need, in, packages)
		case postgres.NeedDictionary:
			dir, file := filepath.Split(need.Name)
			l.What = "dictionary " + file
			l.Fails = fmt.Sprintf("has no dictionary %s, by which %s searches text", file, in)
			l.Text = fmt.Sprintf("%s has no such file here, and what searches text by it in %s fails, writes to such tables too", filepath.Clean(dir), in)
			l.Mend = "copy it from the other data node, or install its package as there"
		case postgres.NeedDirectory:
			l.What = "table space in " + need.Name
			l.Fails = "has no directory " + need.Name + " of a table space"
			l.Text = "this host has no such directory, in which a table space is"
			l.Mend = "mount the disk that it is on, or make a new copy: pgha reinit " + self
		case postgres.NeedAccess:
			l.What = in
			l.Fails = fmt.Sprintf("cannot open %s: %s", in, need.Name)
			l.Text = fmt.Sprintf("nobody can open %s here: %s", in, need.Name)
			l.Mend = "pgha logs postgres"
		case postgres.NeedOrder:
			var told bool
			if l, told = orderLack(need, s.Recovery); !told {
				continue
			}
		}
		out = append(out, l)
	}
	// What would stop clients first.
	slices.SortStableFunc(out, func(a, b api.Lack) int { return boolInt(a.Fails == "") - boolInt(b.Fails == "") })
	return out
}

func boolInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

func extensionLack(l api.Lack, need postgres.Need, in string, packages map[string]string) api.Lack {
	l.What = "extension " + need.Name
	l.Mend = "install its package on this host, as on the other data node"
	if p := packages[extensionKey+need.Name]; p != "" {
		l.Mend = "apt install " + p
	}
	if need.Have == "" {
		l.Text = fmt.Sprintf("this host does not have the extension of %s: it cannot be updated or restored here", in)
		return l
	}
	l.Fails = fmt.Sprintf("has version %s of the extension %s, and %s uses %s", need.Have, need.Name, in, need.Want)
	l.Text = fmt.Sprintf("%s uses version %s, and this host has %s: what is new in it fails here", in, need.Want, need.Have)
	return l
}

// databasesText names some databases.
func databasesText(names []string) string {
	switch {
	case len(names) == 0:
		return "all databases"
	case len(names) == 1:
		return "database " + names[0]
	case len(names) > namesTold:
		return fmt.Sprintf("databases %s and %d more", strings.Join(names[:namesTold], ", "), len(names)-namesTold)
	}
	return "databases " + strings.Join(names, ", ")
}

// extensionKey begins the names of extensions among those of libraries.
const extensionKey = "extension "

// findPackages notes in which packages this host has what is used, for the nodes that
// lack it. Debian's own list of files tells. What is known is not looked for again.
func findPackages(used []postgres.Need, packages map[string]string) {
	wanted := map[string]string{} // by the end of a line in a list
	for _, need := range used {
		name, file := libraryName(need.Name), "/lib/"+libraryName(need.Name)+".so"
		switch need.Kind {
		case postgres.NeedLibrary, postgres.NeedPreload, postgres.NeedStart:
		case postgres.NeedExtension:
			name, file = extensionKey+need.Name, "/extension/"+need.Name+".control"
		default:
			continue
		}
		if _, known := packages[name]; !known && !need.Missing {
			wanted[file], packages[name] = name, ""
		}
	}
	if len(wanted) == 0 {
		return
	}
	lists, _ := filepath.Glob("/var/lib/dpkg/info/*.list") // elsewhere there is none
	for _, list := range lists {
		data, err := os.ReadFile(list)
		if err != nil || !strings.Contains(string(data), "/postgresql/") {
			continue
		}
		for line := range strings.Lines(string(data)) {
			line = strings.TrimSpace(line)
			for file, name := range wanted {
				if strings.HasSuffix(line, file) && strings.Contains(line, "/postgresql/") {
					packages[name], _, _ = strings.Cut(strings.TrimSuffix(filepath.Base(list), ".list"), ":")
				}
			}
		}
	}
}

// othersPackages are the packages in which the other nodes have what databases use.
func (d *Databases) othersPackages() map[string]string {
	out := map[string]string{}
	for _, r := range d.n.Peers.RecentReports() {
		for what, p := range r.Packages {
			if p != "" {
				out[what] = p
			}
		}
	}
	return out
}
