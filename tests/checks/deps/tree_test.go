package deps

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"strings"
	"sync"
	"testing"
)

// root is the module's directory, relative to this package.
const root = "../../.."

type sourceFile struct {
	path  string // below root, with slashes
	lines int
	ast   *ast.File
}

// dir is the directory that the file is in, which is its package's path in the module.
func (s sourceFile) dir() string { return path.Dir(s.path) }

// isTest reports whether the file is test code.
func (s sourceFile) isTest() bool {
	return strings.HasSuffix(s.path, "_test.go") || strings.HasPrefix(s.path, "tests/")
}

// fset is shared by all files, so that a position identifies its file.
var fset = token.NewFileSet()

// parseModule parses the module once for all tests.
var parseModule = sync.OnceValues(func() ([]sourceFile, error) { return parseTree(os.DirFS(root)) })

// parseTree parses every Go file of one version of the module.
func parseTree(tree fs.FS) ([]sourceFile, error) {
	var all []sourceFile
	err := fs.WalkDir(tree, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			if name != "." && strings.HasPrefix(name, ".") || name == "bin" || d.Name() == "testdata" {
				return fs.SkipDir
			}
			return nil
		}
		if !strings.HasSuffix(name, ".go") {
			return nil
		}
		text, err := fs.ReadFile(tree, name)
		if err != nil {
			return err
		}
		file, err := parser.ParseFile(fset, name, text, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return fmt.Errorf("parse: %w", err)
		}
		all = append(all, sourceFile{path: name, lines: strings.Count(string(text), "\n"), ast: file})
		return nil
	})
	return all, err
}

// moduleFiles returns every Go file of the module.
func moduleFiles(t *testing.T) []sourceFile {
	t.Helper()
	all, err := parseModule()
	if err != nil {
		t.Fatal(err)
	}
	if len(all) < 100 {
		t.Fatalf("only %d Go files found below %s", len(all), root)
	}
	return all
}

// position formats a node's position as file:line.
func position(n ast.Node) string {
	p := fset.Position(n.Pos())
	return fmt.Sprintf("%s:%d", p.Filename, p.Line)
}
