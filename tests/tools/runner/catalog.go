package main

import (
	"fmt"
	"go/ast"
	"go/build/constraint"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
)

// level is the smallest set of build tags that compiles a test.
type level string

const (
	unit        level = "unit"
	integration level = "integration"
	full        level = "full"
	extended    level = "extended"
)

var (
	levels    = []level{unit, integration, full, extended}
	buildTags = map[level][]string{integration: {"integration"}, full: {"full"}, extended: {"full", "extended"}}
)

// makePrefix returns the beginning of the make target that installs the level's Debian packages.
func (l level) makePrefix() string {
	if l == unit || l == integration {
		return "test"
	}
	return string(l)
}

// test is a top-level test function.
type test struct {
	dir, name string
	level     level
}

// catalog is a list of tests. Its filters return a new list.
type catalog []test

var testName = regexp.MustCompile(`^(Test|Fuzz|Example)`)

// readCatalog returns the tests of a module.
func readCatalog(module fs.FS) (catalog, error) {
	var all catalog
	err := fs.WalkDir(module, ".", func(file string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || file == ".":
			return err
		case entry.IsDir() && (entry.Name() == "testdata" || strings.HasPrefix(entry.Name(), ".")):
			return fs.SkipDir
		case !strings.HasSuffix(file, "_test.go"):
			return nil
		}
		tests, err := readTests(module, file)
		all = append(all, tests...)
		return err
	})
	return all, err
}

func readTests(module fs.FS, file string) (catalog, error) {
	source, err := fs.ReadFile(module, file)
	if err != nil {
		return nil, err
	}
	parsed, err := parser.ParseFile(token.NewFileSet(), file, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	firstLine, _, _ := strings.Cut(string(source), "\n")
	fileLevel, err := levelOf(firstLine)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	var tests catalog
	for _, decl := range parsed.Decls {
		fn, ok := decl.(*ast.FuncDecl)
		if ok && fn.Recv == nil && fn.Name.Name != "TestMain" && testName.MatchString(fn.Name.Name) {
			tests = append(tests, test{dir: path.Dir(file), name: fn.Name.Name, level: fileLevel})
		}
	}
	return tests, nil
}

func levelOf(firstLine string) (level, error) {
	if !constraint.IsGoBuild(firstLine) {
		return unit, nil
	}
	expr, err := constraint.Parse(firstLine)
	if err != nil {
		return "", err
	}
	for _, l := range levels {
		if expr.Eval(func(tag string) bool { return slices.Contains(buildTags[l], tag) }) {
			return l, nil
		}
	}
	return "", fmt.Errorf("no tier satisfies %q: use a build constraint from CONTRIBUTING.md", expr)
}

func (c catalog) where(keep func(test) bool) catalog {
	return slices.DeleteFunc(slices.Clone(c), func(t test) bool { return !keep(t) })
}

func (c catalog) at(wanted ...level) catalog {
	return c.where(func(t test) bool { return slices.Contains(wanted, t.level) })
}

// only keeps the tests whose directory or name is listed. An entry "DIR/..." includes the directories below DIR.
func (c catalog) only(list ...string) catalog {
	return c.where(func(t test) bool { return t.isIn(list) })
}

// except drops the tests whose directory or name is listed.
func (c catalog) except(list ...string) catalog {
	return c.where(func(t test) bool { return !t.isIn(list) })
}

func (t test) isIn(list []string) bool {
	return slices.ContainsFunc(list, func(entry string) bool {
		if parent, isTree := strings.CutSuffix(entry, "/..."); isTree {
			return t.dir == parent || strings.HasPrefix(t.dir, parent+"/")
		}
		return entry == t.dir || entry == t.name
	})
}

// highestLevel returns the level whose build tags compile all of the tests.
func (c catalog) highestLevel() level {
	highest := unit
	for _, l := range levels {
		if len(c.at(l)) > 0 {
			highest = l
		}
	}
	return highest
}

// dirs returns the directories of the tests, beginning with the longest cluster suites.
func (c catalog) dirs() []string {
	var dirs []string
	for _, suite := range longestSuites {
		if len(c.only(suitesDir+suite)) > 0 {
			dirs = append(dirs, suitesDir+suite)
		}
	}
	for _, t := range c {
		if !slices.Contains(dirs, t.dir) {
			dirs = append(dirs, t.dir)
		}
	}
	return dirs
}

// pattern returns the value of go test's -run that selects the tests.
func (c catalog) pattern() string {
	var names []string
	for _, t := range c {
		names = append(names, t.name)
	}
	return "^(" + strings.Join(names, "|") + ")$"
}
