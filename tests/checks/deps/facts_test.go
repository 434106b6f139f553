package deps

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// factRules keep each fact about a node at one definition. They read no types, so they recognize a fact by its field's name.
var factRules = []struct {
	remedy  string
	matches func(ast.Node) bool
	allowed map[string]string // reasons by path
}{
	{"ask node.World, or add a question to world_phases.go", readsPhase, map[string]string{
		"internal/node/world_phases.go": "the definitions",
		"internal/ops/restore":          "the owner of a restore's phases",
		"internal/ops/major":            "the owner of a major upgrade's phases",
		"api":                           "it describes the phases to the operator",
		"internal/ui":                   "it displays an api.Status, and has no World",
	}},
	{"hold the node in a field: embedding hides which methods are the type's own", embedsNode, map[string]string{
		"internal/daemon/daemon.go": "the daemon is the running node",
	}},
	{"say which meaning of primary applies, as internal/node/role.go does", namesVagueRole, nil},
	{"ask the node for its role instead of taking a callback", takesRoleCallback, nil},
}

func TestFactsHaveOneDefinition(t *testing.T) {
	for _, f := range moduleFiles(t) {
		if f.isTest() {
			continue
		}
		for _, rule := range factRules {
			isAllowed := false
			for path := range rule.allowed {
				isAllowed = isAllowed || isWithin(f.path, path)
			}
			for n := range ast.Preorder(f.ast) {
				if !isAllowed && rule.matches(n) {
					t.Errorf("%s: %s", position(n), rule.remedy)
				}
			}
		}
	}
}

var (
	// phaseField matches the fields of api.Restoring and api.MajorUpgrade that tell the phase.
	phaseField = regexp.MustCompile(`\.(Serves|Major\.(Phase|Done|Back))$`)
	// operationField matches the fields that are nil unless a restore or a major upgrade is unfinished.
	operationField = regexp.MustCompile(`\.(Restoring|Major)$`)
)

func readsPhase(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.SelectorExpr:
		return phaseField.MatchString(types.ExprString(n))
	case *ast.BinaryExpr:
		return types.ExprString(n.Y) == "nil" && operationField.MatchString(types.ExprString(n.X))
	}
	return false
}

func embedsNode(n ast.Node) bool {
	s, ok := n.(*ast.StructType)
	return ok && slices.ContainsFunc(s.Fields.List, func(f *ast.Field) bool {
		return len(f.Names) == 0 && strings.TrimPrefix(types.ExprString(f.Type), "*") == "node.Node"
	})
}

func namesVagueRole(n ast.Node) bool {
	name, ok := n.(*ast.Ident)
	return ok && strings.EqualFold(name.Name, "isPrimary")
}

var roleWord = regexp.MustCompile(`(?i)primary|leader|replica|streaming|lease|writer|owner|ownsGate`)

// takesRoleCallback matches a field or parameter of type func() bool that is named after a role.
func takesRoleCallback(n ast.Node) bool {
	f, ok := n.(*ast.Field)
	if !ok || types.ExprString(f.Type) != "func() bool" {
		return false
	}
	return slices.ContainsFunc(f.Names, func(name *ast.Ident) bool { return roleWord.MatchString(name.Name) })
}

func TestFactRules(t *testing.T) {
	for source, want := range map[string]int{
		"var _ = w.Restoring != nil":              1,
		"var _ = n.World().Major == nil":          1,
		"var _ = r.Serves":                        1,
		`var _ = w.Major.Phase == "copy"`:         1,
		"var _ = w.Major.Done":                    1,
		"var _ = w.Restoring.What":                0,
		"var _ = pg.Major == 0":                   0,
		"var _ = line.Done":                       0,
		"type T struct{ *node.Node }":             1,
		"type T struct{ n *node.Node }":           0,
		"func f(isPrimary bool)":                  1,
		"func f(holdsLease bool)":                 0,
		"type T struct{ OwnsGate func() bool }":   1,
		"func f(admitsWriters func() bool)":       1,
		"type T struct{ HasClients func() bool }": 0,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "p.go", "package p\n"+source, 0)
		if err != nil {
			t.Fatal(err)
		}
		got := 0
		for n := range ast.Preorder(file) {
			for _, rule := range factRules {
				if rule.matches(n) {
					got++
				}
			}
		}
		if got != want {
			t.Errorf("%s breaks %d rules, want %d", source, got, want)
		}
	}
}
