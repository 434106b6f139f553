package deps

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/build"
	"go/constant"
	"go/importer"
	"go/types"
	"net/http"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
)

// request describes the JSON that a task, an operation or a route receives.
type request struct {
	Strict bool `json:"strict,omitempty"` // the receiver rejects unknown fields
	// Fields maps the path of each value to its type. "." is the body, and "*" an element of an array or a map.
	// Paths are in lower case, because encoding/json ignores the case of a name.
	Fields  map[string]string `json:"fields,omitempty"`
	omitted map[string]bool   // the paths that are not sent while their value is zero
	unclear []string          // the paths that cannot be described, with the reason
}

func describeRequest(t types.Type, strict bool) request {
	r := request{Strict: strict, Fields: map[string]string{}, omitted: map[string]bool{}}
	r.addValue(".", t, nil)
	return r
}

func childPath(parent, name string) string {
	return strings.TrimSuffix(parent, ".") + "." + strings.ToLower(name)
}

func withoutPointer(t types.Type) types.Type {
	if p, ok := t.Underlying().(*types.Pointer); ok {
		return withoutPointer(p.Elem())
	}
	return types.Unalias(t)
}

// encodingMethods lists the methods with which t replaces the default encoding.
func encodingMethods(t types.Type) string {
	var found string
	for _, name := range []string{"MarshalJSON", "UnmarshalJSON", "MarshalText", "UnmarshalText"} {
		if method, _, _ := types.LookupFieldOrMethod(t, true, nil, name); method != nil {
			found += " with " + name
		}
	}
	return found
}

// addValue adds a value of type t and all values in it. outer holds the types around it, which ends a recursive type.
func (r *request) addValue(path string, t types.Type, outer []types.Type) {
	if r.Fields[path] != "" {
		r.unclear = append(r.unclear, path+" names two fields")
	}
	t = withoutPointer(t)
	methods := encodingMethods(t)
	if name := t.String(); name == "time.Duration" || methods != "" && !strings.HasPrefix(name, "pgha/") {
		r.Fields[path] = name
		return
	}
	if slices.Contains(outer, t) {
		r.Fields[path] = "recursive"
		return
	}
	outer = append(outer, t)
	kind := t.Underlying().String()
	switch u := t.Underlying().(type) {
	case *types.Struct:
		kind = "object"
		r.addFields(path, u, outer)
	case *types.Map:
		kind = "map by " + u.Key().Underlying().String()
		r.addValue(childPath(path, "*"), u.Elem(), outer)
	case *types.Slice:
		kind = "array"
		if types.Identical(u.Elem().Underlying(), types.Typ[types.Byte]) {
			kind = "base64"
		} else {
			r.addValue(childPath(path, "*"), u.Elem(), outer)
		}
	case *types.Array:
		kind = fmt.Sprint("array of ", u.Len())
		r.addValue(childPath(path, "*"), u.Elem(), outer)
	case *types.Basic:
		if u.Kind() == types.Invalid {
			r.unclear = append(r.unclear, path+" has a type of another module")
		}
	default:
		r.unclear = append(r.unclear, path+" has no fixed type")
	}
	r.Fields[path] = kind + methods
}

func (r *request) addFields(path string, s *types.Struct, outer []types.Type) {
	for i := range s.NumFields() {
		field, tag := s.Field(i), reflect.StructTag(s.Tag(i)).Get("json")
		parts := strings.Split(tag, ",")
		name, options := parts[0], parts[1:]
		embedded, isStruct := withoutPointer(field.Type()).Underlying().(*types.Struct)
		isStruct = isStruct && field.Embedded()
		switch {
		case tag == "-":
		case isStruct && name == "":
			r.addFields(path, embedded, outer)
		case isStruct || field.Exported():
			child := childPath(path, cmp.Or(name, field.Name()))
			r.addValue(child, field.Type(), outer)
			r.omitted[child] = slices.Contains(options, "omitzero") || slices.Contains(options, "omitempty") && canBeEmpty(field.Type())
			if slices.Contains(options, "string") {
				r.Fields[child] += " as string"
			}
		}
	}
}

// canBeEmpty reports whether omitempty has an effect on t.
func canBeEmpty(t types.Type) bool {
	switch t.Underlying().(type) {
	case *types.Struct, *types.Array:
		return false
	}
	return true
}

// standardLibrary reads source, because export data would have to be compiled first.
var standardLibrary = sync.OnceValues(func() (types.Importer, error) {
	goroot, err := exec.Command("go", "env", "GOROOT").Output() // a binary built with -trimpath does not know it
	if err != nil {
		return nil, fmt.Errorf("go env: %w", err)
	}
	build.Default.GOROOT = strings.TrimSpace(string(goroot))
	build.Default.CgoEnabled = false // needs no C compiler
	return importer.ForCompiler(fset, "source", nil), nil
})

// program is one version of the module with its types, without its tests.
type program struct {
	standard types.Importer
	files    map[string][]*ast.File // by import path
	packages map[string]*types.Package
	info     types.Info
	funcs    map[types.Object]*ast.FuncDecl
}

func loadProgram(t *testing.T, files []sourceFile) *program {
	t.Helper()
	standard, err := standardLibrary()
	if err != nil {
		t.Fatal(err)
	}
	p := &program{standard: standard, files: map[string][]*ast.File{}, packages: map[string]*types.Package{}}
	p.funcs = map[types.Object]*ast.FuncDecl{}
	p.info.Types = map[ast.Expr]types.TypeAndValue{}
	p.info.Defs = map[*ast.Ident]types.Object{}
	p.info.Uses = map[*ast.Ident]types.Object{}
	for _, f := range files {
		if !f.isTest() && !isWithin(f.dir(), "internal/lab") {
			p.files["pgha/"+f.dir()] = append(p.files["pgha/"+f.dir()], f.ast)
		}
	}
	for path := range p.files {
		p.check(path)
	}
	for n := range p.nodes {
		if fn, ok := n.(*ast.FuncDecl); ok && p.info.Defs[fn.Name] != nil { // nil if a file for another architecture declares it too
			p.funcs[p.info.Defs[fn.Name]] = fn
		}
	}
	return p
}

// Import leaves out other modules, which would take minutes to read. A request with one of their types is reported as unclear.
func (p *program) Import(path string) (*types.Package, error) {
	first, _, _ := strings.Cut(path, "/")
	switch {
	case first == "pgha":
		return p.check(path), nil
	case strings.Contains(first, "."):
		return nil, fmt.Errorf("%s is in another module", path)
	}
	return p.standard.Import(path)
}

func (p *program) check(path string) *types.Package {
	if p.packages[path] == nil {
		config := types.Config{Importer: p, Error: func(error) {}} // the missing modules cause errors
		p.packages[path], _ = config.Check(path, fset, p.files[path], &p.info)
	}
	return p.packages[path]
}

// nodes iterates over all syntax nodes.
func (p *program) nodes(yield func(ast.Node) bool) {
	for _, files := range p.files {
		for _, f := range files {
			for n := range ast.Preorder(f) {
				if !yield(n) {
					return
				}
			}
		}
	}
}

// object returns the object that e names, or nil.
func (p *program) object(e ast.Expr) types.Object {
	switch e := e.(type) {
	case *ast.Ident:
		return p.info.Uses[e]
	case *ast.SelectorExpr:
		return p.info.Uses[e.Sel]
	case *ast.IndexExpr:
		return p.object(e.X)
	case *ast.IndexListExpr:
		return p.object(e.X)
	}
	return nil
}

// called returns the full name of the function that n calls, or "".
func (p *program) called(n ast.Node) string {
	if call, ok := n.(*ast.CallExpr); ok {
		if fn, ok := p.object(call.Fun).(*types.Func); ok {
			return fn.FullName()
		}
	}
	return ""
}

// text returns the value of a string constant, or "".
func (p *program) text(e ast.Expr) string {
	if v := p.info.Types[e].Value; v != nil && v.Kind() == constant.String {
		return constant.StringVal(v)
	}
	return ""
}

// typeArgument returns the first type argument of t, or nil if t is not an instance of generic.
func typeArgument(t types.Type, generic string) types.Type {
	if named, ok := types.Unalias(t).(*types.Named); ok && strings.HasPrefix(named.String(), generic+"[") {
		return named.TypeArgs().At(0)
	}
	return nil
}

// decoded returns the type into which n decodes a request, or nil. local is set for a request on a Unix socket.
func (p *program) decoded(n ast.Node, local bool) (t types.Type, strict bool) {
	switch p.called(n) {
	case "pgha/api.Answers":
		return p.info.TypeOf(n.(*ast.CallExpr).Args[0]).Underlying().(*types.Signature).Params().At(1).Type(), true
	case "pgha/api.ReadStrictly", "pgha/internal/node.Decode":
		strict = true
	case "pgha/api.Read":
		strict = local
	case "pgha/internal/model/cluster.decodeBody":
	default:
		return nil, false
	}
	args := n.(*ast.CallExpr).Args
	return p.info.TypeOf(args[len(args)-1]), strict
}

// named returns the name and the request type of the task or operation that n declares. The type is nil for any other node.
func (p *program) named(n ast.Node) (kind, name string, in types.Type) {
	switch n := n.(type) {
	case *ast.CompositeLit:
		values := map[string]string{}
		for _, element := range n.Elts {
			if kv, ok := element.(*ast.KeyValueExpr); ok {
				values[types.ExprString(kv.Key)] = p.text(kv.Value)
			}
		}
		name = values["Name"]
		if values["Path"] != "" { // the release knows the task only at this route
			name += " at " + cmp.Or(values["Method"], http.MethodPost) + " " + values["Path"]
		}
		return "task", name, typeArgument(p.info.TypeOf(n), "pgha/internal/node.Task")
	case *ast.Ident:
		if c, ok := p.info.Defs[n].(*types.Const); ok && c.Val().Kind() == constant.String {
			return "operation", constant.StringVal(c.Val()), typeArgument(c.Type(), "pgha/api.Op")
		}
	}
	return "", "", nil
}

// route returns the name and the handler of the route that n declares. The handler is nil for any other node.
func (p *program) route(n ast.Node) (name string, handler ast.Node) {
	kind := "route"
	switch p.called(n) {
	case "(pgha/internal/node.Access).Allow":
		if access := p.object(n.(*ast.CallExpr).Fun.(*ast.SelectorExpr).X); access != nil && access.Name() == "Operator" {
			kind = "local route"
		}
	case "(*net/http.ServeMux).HandleFunc":
	default:
		return "", nil
	}
	args := n.(*ast.CallExpr).Args
	if p.text(args[0]) == "" { // a task's own path, or a loop over routes that are declared elsewhere
		return "", nil
	}
	name = kind + " " + p.text(args[0])
	if fn := p.funcs[p.object(args[1])]; fn != nil {
		return name, fn
	}
	return name, args[1]
}

// sharedDecoders are the functions that decode for all tasks, operations or routes.
var sharedDecoders = []string{"api.decodeRequest", "api.Answers", "node.Decode", "node.Register", "node.handleTask", "ops.Implement"}

// requests returns the requests of all tasks, operations and routes by name.
func (p *program) requests(t *testing.T) map[string]request {
	t.Helper()
	all, covered := map[string]request{}, map[ast.Node]bool{}
	add := func(name string, r request) {
		if all[name].Fields != nil && !reflect.DeepEqual(all[name], r) {
			t.Errorf("%s has two different requests", name)
		}
		all[name] = r
	}
	for n := range p.nodes {
		if kind, name, in := p.named(n); in != nil {
			if name == "" {
				t.Errorf("%s: the name of a %s must be a constant", position(n), kind)
			}
			add(kind+" "+name, describeRequest(in, true))
		}
		name, handler := p.route(n)
		if handler == nil {
			continue
		}
		if _, ok := all[name]; !ok {
			all[name] = request{} // a route without a body counts too
		}
		for m := range ast.Preorder(handler) {
			if in, strict := p.decoded(m, strings.HasPrefix(name, "local")); in != nil {
				add(name, describeRequest(in, strict))
				covered[m] = true
			}
		}
	}
	for object, fn := range p.funcs {
		for n := range ast.Preorder(fn) {
			in, _ := p.decoded(n, false)
			decodes := in != nil || p.called(n) == "(*encoding/json.Decoder).DisallowUnknownFields"
			if decodes && !covered[n] && !slices.Contains(sharedDecoders, shortName(object)) {
				t.Errorf("%s: the route of this request is unknown: call api.Read or api.ReadStrictly in the route's handler", position(n))
			}
		}
	}
	return all
}

// shortName returns PACKAGE.NAME for a function or a method.
func shortName(fn types.Object) string { return fn.Pkg().Name() + "." + fn.Name() }
