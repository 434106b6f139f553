// Package churn generates SQL statements of every kind that creates, copies, moves, shortens or deletes files of PostgreSQL.
// The statements follow from a seed, and each of them succeeds.
package churn

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// Prefix begins the names of all generated databases and tablespaces.
const Prefix = "churn_"

const (
	defaultTablespace = "pg_default"
	maxDatabases      = 4
	// Locations is the number of tablespaces that one generator may create.
	Locations = 3
)

// Generator knows the databases that its statements have left. It is not for concurrent use.
type Generator struct {
	// CopiesFiles allows the statements that copy a database file by file. ChangesTablespaces allows CREATE and DROP TABLESPACE.
	CopiesFiles, ChangesTablespaces bool

	random      *rand.Rand
	major       int
	location    string
	databases   []*database
	tablespaces []string
	created     int // tablespaces
	names       int
	script      []string
	session     string
}

type database struct {
	name, tablespace string
	tables           []table
}

type table struct {
	name string
	// tablespace is "" for that of the database.
	tablespace string
	isUnlogged bool
}

// New returns a generator for a major version. Its tablespaces need the empty directories 0 to Locations-1 below location.
func New(seed uint64, major int, location string) *Generator {
	return &Generator{random: rand.New(rand.NewPCG(seed, 0)), major: major, location: location, tablespaces: []string{defaultTablespace}}
}

// Begin returns the first script for psql. It creates a tablespace, and two databases with some tables.
func (g *Generator) Begin() string {
	g.createTablespace()
	for range 2 {
		d := g.addDatabase(&database{}, "template0", defaultTablespace, false)
		for range 3 {
			g.createTable(d)
		}
	}
	return g.takeScript()
}

// Next returns a script of random steps. If files may be copied, one of them is a copy whose source changes afterwards.
func (g *Generator) Next(steps int) string {
	certain := g.random.IntN(steps)
	for step := range steps {
		if g.CopiesFiles && step == certain {
			g.copyAndChange()
		}
		for !g.tryStep() {
		}
	}
	return g.takeScript()
}

// End returns the script that drops all databases and tablespaces.
func (g *Generator) End() string {
	for _, d := range g.databases {
		g.run("postgres", "DROP DATABASE %s WITH (FORCE)", d.name)
	}
	for _, name := range g.tablespaces[1:] {
		g.run("postgres", "DROP TABLESPACE %s", name)
	}
	g.databases, g.tablespaces = nil, g.tablespaces[:1]
	return g.takeScript()
}

func (g *Generator) takeScript() string {
	script := strings.Join(g.script, "\n") + "\n"
	g.script, g.session = nil, ""
	return script
}

func (g *Generator) run(database, format string, args ...any) {
	if g.session != database {
		g.session = database
		g.script = append(g.script, `\connect `+database)
	}
	g.script = append(g.script, fmt.Sprintf(format, args...)+";")
}

func (g *Generator) newName(prefix string) string {
	g.names++
	return fmt.Sprint(prefix, g.names)
}

func (g *Generator) chance(oneIn int) bool { return g.random.IntN(oneIn) == 0 }

func pick[T any](g *Generator, from ...T) T { return from[g.random.IntN(len(from))] }

// tryStep returns false if the step that it has drawn is not possible now.
func (g *Generator) tryStep() bool {
	d := pick(g, g.databases...)
	switch n := g.random.IntN(20); {
	case n == 0:
		return g.createDatabase(d)
	case n == 1:
		return pick(g, g.dropDatabase, g.moveDatabase)(d)
	case n == 2:
		return g.ChangesTablespaces && pick(g, g.createTablespace, g.dropTablespace)()
	case n == 3:
		g.changeOtherFiles(d)
	case n <= 5 || len(d.tables) == 0:
		g.createTable(d)
	default:
		g.changeTable(d, g.random.IntN(len(d.tables)))
	}
	return true
}

func (g *Generator) createTablespace() bool {
	if g.created == Locations {
		return false
	}
	name := g.newName(Prefix + "space")
	g.run("postgres", "CREATE TABLESPACE %s LOCATION '%s/%d'", name, g.location, g.created)
	g.created++
	g.tablespaces = append(g.tablespaces, name)
	return true
}

// dropTablespace leaves the first one, to which databases can move.
func (g *Generator) dropTablespace() bool {
	last := len(g.tablespaces) - 1
	name := g.tablespaces[last]
	if last < 2 || slices.ContainsFunc(g.databases, func(d *database) bool { return d.tablespace == name }) {
		return false
	}
	for _, d := range g.databases {
		g.vacate(d, name)
	}
	g.run("postgres", "DROP TABLESPACE %s", name)
	g.tablespaces = g.tablespaces[:last]
	return true
}

// vacate moves a database's tables out of a tablespace.
func (g *Generator) vacate(d *database, tablespace string) {
	for i, t := range d.tables {
		if t.tablespace == tablespace {
			g.moveTable(d, i, d.tablespace)
		}
	}
}

func (g *Generator) createDatabase(source *database) bool {
	byFiles := g.major < 15 || g.CopiesFiles && g.chance(2)
	if len(g.databases) >= maxDatabases || byFiles && !g.CopiesFiles {
		return false
	}
	if g.chance(3) {
		g.addDatabase(&database{}, "template0", pick(g, g.tablespaces...), byFiles)
	} else {
		g.addDatabase(source, source.name, source.tablespace, byFiles)
	}
	return true
}

func (g *Generator) addDatabase(source *database, template, tablespace string, byFiles bool) *database {
	d := &database{name: g.newName(Prefix), tablespace: tablespace, tables: slices.Clone(source.tables)}
	strategy := ""
	if byFiles && g.major >= 15 {
		strategy = " STRATEGY FILE_COPY"
	}
	g.run("postgres", "CREATE DATABASE %s TEMPLATE %s TABLESPACE %s%s", d.name, template, tablespace, strategy)
	g.databases = append(g.databases, d)
	return d
}

func (g *Generator) dropDatabase(d *database) bool {
	if len(g.databases) <= 2 {
		return false
	}
	g.run("postgres", "DROP DATABASE %s", d.name)
	g.databases = slices.DeleteFunc(g.databases, func(other *database) bool { return other == d })
	return true
}

func (g *Generator) moveDatabase(d *database) bool {
	target := pick(g, g.tablespaces...)
	if !g.CopiesFiles || target == d.tablespace {
		return false
	}
	g.vacate(d, target)
	g.run("postgres", "ALTER DATABASE %s SET TABLESPACE %s", d.name, target)
	d.tablespace = target
	return true
}

// copyAndChange does what a replay onto later files gets wrong.
func (g *Generator) copyAndChange() {
	source := pick(g, g.databases...)
	if g.chance(3) && g.moveDatabase(source) {
		return
	}
	g.addDatabase(source, source.name, source.tablespace, true)
	for _, t := range source.tables {
		g.run(source.name, pick(g, insertRows, "DELETE FROM %[1]s; VACUUM %[1]s", "TRUNCATE %s"), t.name)
	}
	g.createTable(source)
}
