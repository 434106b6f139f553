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

// densityRules describe statements that do several things at once, or whose result Go does not specify.
var densityRules = []struct {
	remedy  string
	matches func(ast.Node) bool
}{
	{"Go does not specify whether this result is read before the call changes it: call first, then return", returnsWhatCallChanges},
	{"assign the field in a statement of its own, before the condition", assignsFieldInCondition},
	{"four or more targets: use a struct, or several statements", assignsManyTargets},
	{"name the receiver after its type: an initial or a word of the type's name", hasForeignReceiver},
}

func TestStatementsDoOneThing(t *testing.T) {
	for _, f := range moduleFiles(t) {
		if strings.HasSuffix(f.path, "_test.go") {
			continue
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			for _, rule := range densityRules {
				if rule.matches(n) {
					t.Errorf("%s: %s", position(n), rule.remedy)
				}
			}
			return true
		})
	}
}

// returnsWhatCallChanges matches "return out, f(&out)", also where one of the two is a field of the other.
func returnsWhatCallChanges(n ast.Node) bool {
	ret, ok := n.(*ast.ReturnStmt)
	if !ok {
		return false
	}
	var addressed []string
	for _, result := range ret.Results {
		if call, ok := result.(*ast.CallExpr); ok {
			addressed = append(addressed, addressedOperands(call)...)
		}
	}
	return slices.ContainsFunc(ret.Results, func(result ast.Expr) bool {
		read := types.ExprString(result) + "."
		return slices.ContainsFunc(addressed, func(a string) bool { return strings.HasPrefix(a, read) || strings.HasPrefix(read, a) })
	})
}

// addressedOperands returns each operand of & in a call, followed by a dot.
func addressedOperands(call *ast.CallExpr) (operands []string) {
	ast.Inspect(call, func(n ast.Node) bool {
		if e, ok := n.(*ast.UnaryExpr); ok && e.Op == token.AND {
			operands = append(operands, types.ExprString(e.X)+".")
		}
		return true
	})
	return operands
}

func assignsFieldInCondition(n ast.Node) bool {
	var init ast.Stmt
	switch s := n.(type) {
	case *ast.IfStmt:
		init = s.Init
	case *ast.SwitchStmt:
		init = s.Init
	}
	assignment, ok := init.(*ast.AssignStmt)
	return ok && slices.ContainsFunc(assignment.Lhs, func(target ast.Expr) bool {
		_, isVariable := target.(*ast.Ident)
		return !isVariable
	})
}

func assignsManyTargets(n ast.Node) bool {
	assignment, ok := n.(*ast.AssignStmt)
	if !ok {
		return false
	}
	targets := 0
	for _, target := range assignment.Lhs {
		if types.ExprString(target) != "_" {
			targets++
		}
	}
	return targets >= 4
}

var wordOfName = regexp.MustCompile(`[A-Z]?[a-z0-9]+|[A-Z]`)

// hasForeignReceiver matches a method whose receiver is neither the start of a word in its type's name nor its initials.
func hasForeignReceiver(n ast.Node) bool {
	method, ok := n.(*ast.FuncDecl)
	if !ok || method.Recv == nil || len(method.Recv.List[0].Names) == 0 {
		return false
	}
	name := strings.ToLower(method.Recv.List[0].Names[0].Name)
	initials := ""
	for _, word := range wordOfName.FindAllString(receiver(method), -1) {
		word = strings.ToLower(word)
		if strings.HasPrefix(word, name) {
			return false
		}
		initials += word[:1]
	}
	return !strings.Contains(initials, name)
}

func TestDensityRules(t *testing.T) {
	for source, want := range map[string]int{
		"func f() { return out, g(&out) }":                1,
		"func f() { return out, g().Scan(&out.Size) }":    1,
		"func f() { return out.Size, join(g(&out), e) }":  1,
		"func f() { return &out, g(&out) }":               0,
		"func f() { return output, g(&out) }":             0,
		"func f() { if o.done = g(); o.done {} }":         1,
		"func f() { switch o.n, err = g(); {} }":          1,
		"func f() { if n, err := g(); err != nil {} }":    0,
		"func f() { a, b, c, d = 1, 2, 3, 4 }":            1,
		"func f() { a, _, _, d := g() }":                  0,
		"func (n *Daemon) f() {}":                         1,
		"func (ps *Manager) f() {}":                       1,
		"func (d *Daemon) f() {}":                         0,
		"func (c *reportCache) f() {}":                    0,
		"func (ca CA) f() {}":                             0,
		"func (Task[In]) f() {}; func (t Task[T]) g() {}": 0,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "p.go", "package p\n"+source, 0)
		if err != nil {
			t.Fatal(err)
		}
		got := 0
		ast.Inspect(file, func(n ast.Node) bool {
			for _, rule := range densityRules {
				if rule.matches(n) {
					got++
				}
			}
			return true
		})
		if got != want {
			t.Errorf("%s breaks %d rules, want %d", source, got, want)
		}
	}
}
