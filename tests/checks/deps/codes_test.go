package deps

import (
	"go/ast"
	"slices"
	"testing"
)

// A string literal converts to api.Code silently, and would bypass the catalogue and the manual.
func TestProblemsUseDeclaredCodes(t *testing.T) {
	isLiteral := func(e ast.Expr) bool { _, ok := e.(*ast.BasicLit); return ok }
	methods := []string{"Problem", "ProblemContext", "ProblemsOf", "RunWithRestart"}
	for _, f := range moduleFiles(t) {
		ast.Inspect(f.ast, func(n ast.Node) bool {
			if call, ok := n.(*ast.CallExpr); ok && slices.ContainsFunc(call.Args, isLiteral) {
				if method, ok := call.Fun.(*ast.SelectorExpr); ok && slices.Contains(methods, method.Sel.Name) {
					t.Errorf("%s: use a constant of api/codes.go", position(call))
				}
			}
			return !f.isTest()
		})
	}
}
