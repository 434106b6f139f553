package deps

import (
	"flag"
	"go/ast"
	"go/token"
	"go/types"
	"maps"
	"os"
	"path"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// boundaryFile pins the names that scripts, stored data and other versions of pgha depend on, one per line.
const boundaryFile = "testdata/boundary.golden"

var update = flag.Bool("update", false, "add new names to "+boundaryFile)

var (
	publicPackage = regexp.MustCompile(`^(api|assets|embedded|supervisor|supervisor/confine|systemd)$`)
	machineName   = regexp.MustCompile(`^[\w./-]*[a-zA-Z][\w./-]*$`) // not a message, a format or a query
	routeName     = regexp.MustCompile(`^(?:[A-Z]+ )?(/v1/[\w/{}-]+)`)
	metricName    = regexp.MustCompile(`^pgha_\w+$`)
)

// boundary collects names from the source. The value says whether the name must be pinned.
type boundary map[string]bool

func (b boundary) add(words ...string) { b[strings.Join(words, " ")] = true }

// stringValue returns the value of a string literal, or "" for any other node.
func stringValue(n ast.Node) string {
	lit, ok := n.(*ast.BasicLit)
	if !ok || lit == nil || lit.Kind != token.STRING {
		return ""
	}
	value, _ := strconv.Unquote(lit.Value) // the parser has validated the literal
	return value
}

func (b boundary) addNode(pkg string, n ast.Node) {
	switch n := n.(type) {
	case *ast.StructType:
		b.addFields(n)
	case *ast.CompositeLit:
		b.addNamedLiteral(n)
	case *ast.ValueSpec: // etcd keys, phases, event kinds, condition codes and file names
		for _, expr := range n.Values {
			if value := stringValue(expr); strings.HasPrefix(types.ExprString(n.Type), "Op[") {
				b.add("operation", value)
			} else if machineName.MatchString(value) && !routeName.MatchString(value) {
				b.add("constant", pkg, value)
			}
		}
	case *ast.CallExpr:
		for _, arg := range n.Args {
			if value := stringValue(arg); callee(n) == "filepath.Join" && machineName.MatchString(value) {
				b.add("file", pkg, value)
			}
		}
	case *ast.BasicLit:
		if m := routeName.FindStringSubmatch(stringValue(n)); m != nil {
			b.add("route", m[1])
		} else if pkg == "metrics" && metricName.MatchString(stringValue(n)) {
			b.add("metric", stringValue(n))
		}
	}
}

// addFields adds the JSON or YAML field names of a struct. A struct without tags is rarely serialized,
// so -update leaves it out; pin such a struct by hand.
func (b boundary) addFields(s *ast.StructType) {
	var names []string
	tagged := false
	for _, field := range s.Fields.List {
		tag := reflect.StructTag(stringValue(field.Tag))
		for _, format := range []string{"json", "yaml"} {
			if name, _, _ := strings.Cut(tag.Get(format), ","); name != "" && name != "-" {
				names, tagged = append(names, name), true
			}
		}
		for _, name := range field.Names {
			if name.IsExported() && (tag == "" || strings.Contains(string(tag), `:",`)) {
				names = append(names, name.Name)
			}
		}
	}
	slices.Sort(names)
	line := "fields " + strings.Join(slices.Compact(names), " ")
	b[line] = b[line] || tagged
}

// addNamedLiteral adds the name of a task or a hidden command.
func (b boundary) addNamedLiteral(lit *ast.CompositeLit) {
	fields := map[string]ast.Expr{}
	for _, element := range lit.Elts {
		if kv, ok := element.(*ast.KeyValueExpr); ok {
			fields[types.ExprString(kv.Key)] = kv.Value
		}
	}
	switch name, typ := stringValue(fields["Name"]), types.ExprString(lit.Type); {
	case name == "":
	case strings.Contains(typ, "Task["):
		b.add("task", name)
	case fields["Hidden"] != nil:
		b.add("hidden", name)
	}
}

// addExported adds the exported Go names below root, with their fields and methods.
func (b boundary) addExported(prefix string, root ast.Node) {
	ast.Inspect(root, func(n ast.Node) bool {
		var names []*ast.Ident
		switch n := n.(type) {
		case *ast.FuncDecl:
			if n.Recv == nil {
				names = append(names, n.Name)
			} else if ast.IsExported(receiver(n)) && n.Name.IsExported() {
				b.add("go", prefix+"."+receiver(n)+"."+n.Name.Name)
			}
		case *ast.TypeSpec:
			if names = append(names, n.Name); n.Name.IsExported() {
				b.addExported(prefix+"."+n.Name.Name, n.Type)
			}
		case *ast.ValueSpec:
			names = n.Names
		case *ast.Field:
			names = n.Names
		default:
			return true
		}
		for _, name := range names {
			if name.IsExported() {
				b.add("go", prefix+"."+name.Name)
			}
		}
		return false
	})
}

// addDocumentKeys adds the keys of the settings document and of its section for a node, whose structs are made at run time.
func (b boundary) addDocumentKeys() {
	all, perNode := []string{"nodes", "postgresql"}, []string{config.KeyMemory, "postgresql"}
	for _, v := range config.ClusterValues(cluster.Settings{}) {
		all = append(all, v.Key)
		if strings.HasPrefix(v.Key, config.FirewallPrefix) {
			perNode = append(perNode, v.Key)
		}
	}
	for _, keys := range [][]string{all, perNode} {
		slices.Sort(keys)
		b.add("fields", strings.Join(keys, " "))
	}
}

// has reports whether the source still has a pinned name. A struct may have gained fields.
func (b boundary) has(pinned string) bool {
	if _, ok := b[pinned]; ok || !strings.HasPrefix(pinned, "fields ") {
		return ok
	}
	for line := range b {
		fields := strings.Fields(line)
		if !slices.ContainsFunc(strings.Fields(pinned), func(name string) bool { return !slices.Contains(fields, name) }) {
			return true
		}
	}
	return false
}

// owner returns the package under which the names in a directory are pinned. A name may move between the parts of a package.
func owner(dir string) string {
	if parts[path.Dir(dir)] != nil {
		return path.Base(path.Dir(dir))
	}
	return path.Base(dir)
}

func TestBoundaryNamesAreStable(t *testing.T) {
	found := boundary{}
	for _, f := range moduleFiles(t) {
		if f.isTest() || isWithin(f.dir(), "internal/lab") {
			continue
		}
		for n := range ast.Preorder(f.ast) {
			found.addNode(owner(f.dir()), n)
		}
		if publicPackage.MatchString(f.dir()) {
			found.addExported(f.dir(), f.ast)
		}
	}
	found.addDocumentKeys()
	text, err := os.ReadFile(boundaryFile)
	if err != nil {
		t.Fatal(err)
	}
	pinned := strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' })
	for _, name := range pinned {
		if !found.has(name) {
			t.Errorf("%q is gone: restore it, or edit %s if no script, stored data or older node uses it", name, boundaryFile)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(found)) {
		if found[name] && !slices.Contains(pinned, name) {
			if pinned = append(pinned, name); !*update {
				t.Errorf("%q is not pinned: run go test ./tests/checks/deps -update", name)
			}
		}
	}
	if *update {
		slices.Sort(pinned)
		if err := os.WriteFile(boundaryFile, []byte(strings.Join(pinned, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}
