package config

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
)

// errYAML reports a document that made the decoder panic, so the fault has no location.
var errYAML = errors.New("the YAML cannot be parsed: remove tags (!), anchors (&) and aliases (*)")

// text is a YAML scalar as written, regardless of its apparent type. A []text also accepts a single scalar.
type text string

var textType = reflect.TypeFor[text]()

// decodeYAML decodes one document into the pointer v. Some malformed documents make the decoder panic.
func decodeYAML(d *yaml.Decoder, v any) (err error) {
	defer func() {
		if recover() != nil {
			err = errYAML
		}
	}()
	var root ast.Node
	if err := d.Decode(&root); err != nil || root == nil {
		return err
	}
	if root, err = normalize(root, reflect.TypeOf(v).Elem(), ""); err != nil {
		return err
	}
	return d.DecodeFromNode(root, v)
}

// normalize rewrites the value of a key into the form that the decoder expects for type t.
// It adds errors only for [text], which pgha.yml does not use: a node must still start with its old file after an upgrade.
func normalize(node ast.Node, t reflect.Type, key string) (_ ast.Node, err error) {
	switch n := node.(type) {
	case *ast.NullNode, *ast.AliasNode:
		return node, nil
	case *ast.AnchorNode:
		n.Value, err = normalize(n.Value, t, key)
		return n, err
	case *ast.MappingNode:
		if t.Kind() == reflect.Struct || t.Kind() == reflect.Map {
			return n, normalizeMapping(n, t)
		}
	case *ast.SequenceNode:
		if t.Kind() == reflect.Slice {
			for i := 0; i < len(n.Values) && err == nil; i++ {
				n.Values[i], err = normalize(n.Values[i], t.Elem(), "an item of "+key)
			}
			return n, err
		}
	}
	scalar := asWritten(node)
	isScalar := scalar.Type() == ast.StringType || scalar.Type() == ast.LiteralType
	switch {
	case t == textType && isScalar:
		return scalar, nil
	case t == textType:
		return nil, errorAt(node, `%s takes one value, not a YAML %s: write the value in quotes, such as "a, b"`,
			key, node.Type().YAMLName())
	case t == reflect.SliceOf(textType) && isScalar:
		list := ast.Sequence(node.GetToken(), true)
		list.Values = []ast.Node{scalar}
		return list, nil
	}
	return node, nil
}

func normalizeMapping(m *ast.MappingNode, t reflect.Type) (err error) {
	fields := map[string]reflect.Type{}
	if t.Kind() == reflect.Struct {
		for _, f := range reflect.VisibleFields(t) {
			name, _, _ := strings.Cut(f.Tag.Get("yaml"), ",")
			fields[name] = f.Type
		}
		m.Values = nestDotted(flattenSections(m.Values, fields), fields)
	}
	seen := map[string]string{}
	for _, entry := range m.Values {
		key := keyOf(entry)
		valueType := fields[key]
		switch {
		case entry.Key.IsMergeKey():
			valueType = t
		case t == reflect.TypeFor[map[string]string](): // environment variables
			entry.Value = asWritten(entry.Value)
		case t.Kind() == reflect.Map:
			if first, duplicate := seen[strings.ToLower(key)]; duplicate {
				return errorAt(entry.Key, "%q is already set as %q, and only one value can apply: remove one of the two", key, first)
			}
			seen[strings.ToLower(key)], valueType = key, t.Elem()
		case slices.Contains(slices.Collect(maps.Values(fields)), textType):
			rename(entry, key) // the decoder silently skips a whole mapping if one key is not a string
		}
		if valueType != nil {
			entry.Value, err = normalize(entry.Value, valueType, key)
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// flattenSections turns "a: {b: x}" into "a.b: x" if the fields have dotted names that start with "a.".
func flattenSections(entries []*ast.MappingValueNode, fields map[string]reflect.Type) (out []*ast.MappingValueNode) {
	names := slices.Collect(maps.Keys(fields))
	for _, entry := range entries {
		prefix := keyOf(entry) + "."
		if !slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, prefix) }) || sectionOf(entry) == nil {
			out = append(out, entry)
			continue
		}
		for _, child := range sectionOf(entry).Values {
			out = append(out, rename(child, prefix+keyOf(child)))
		}
	}
	return out
}

// nestDotted turns "a.b: x" into "a: {b: x}" if the field a is a section, and merges the entry into an existing section.
func nestDotted(entries []*ast.MappingValueNode, fields map[string]reflect.Type) (out []*ast.MappingValueNode) {
	var dotted []*ast.MappingValueNode
	for _, entry := range entries {
		name, _, hasDot := strings.Cut(keyOf(entry), ".")
		if t := fields[name]; hasDot && t != nil && (t.Kind() == reflect.Struct || t.Kind() == reflect.Map) {
			dotted = append(dotted, entry)
		} else {
			out = append(out, entry)
		}
	}
	for _, entry := range dotted {
		name, rest, _ := strings.Cut(keyOf(entry), ".")
		i := slices.IndexFunc(out, func(e *ast.MappingValueNode) bool { return keyOf(e) == name && sectionOf(e) != nil })
		if i < 0 {
			i = len(out)
			out = append(out, rename(ast.MappingValue(entry.Start, entry.Key, ast.Null(entry.Start)), name))
		}
		section := sectionOf(out[i])
		section.Values = append(section.Values, rename(entry, rest))
		out[i].Value = section
	}
	return out
}

// sectionOf returns an entry's value as a mapping: an empty mapping for null, and nil for any other type.
func sectionOf(entry *ast.MappingValueNode) *ast.MappingNode {
	if entry.Value.Type() == ast.NullType {
		return ast.Mapping(entry.Start, false)
	}
	section, _ := entry.Value.(*ast.MappingNode)
	return section
}

func keyOf(entry *ast.MappingValueNode) string {
	var key ast.Node = entry.Key
	if explicit, ok := key.(*ast.MappingKeyNode); ok {
		key = explicit.Value
	}
	if s, ok := asWritten(key).(*ast.StringNode); ok {
		return s.Value
	}
	return key.GetToken().Value
}

// rename keeps the key's token, so that errors point to the line as it was written.
func rename(entry *ast.MappingValueNode, name string) *ast.MappingValueNode {
	key := ast.String(entry.Key.GetToken())
	key.Value, entry.Key = name, key
	return entry
}

// asWritten turns a number or boolean into a string. The decoder would turn 1.10 into "1.1" and 0027 into "23".
func asWritten(node ast.Node) ast.Node {
	switch n := node.(type) {
	case *ast.IntegerNode, *ast.FloatNode, *ast.BoolNode, *ast.InfinityNode, *ast.NanNode:
		return ast.String(node.GetToken())
	case *ast.AnchorNode:
		n.Value = asWritten(n.Value)
	case *ast.TagNode:
		if _, ok := n.Value.(ast.ScalarNode); ok && n.Start.Value == "!!str" {
			return asWritten(n.Value)
		}
	}
	return node
}

// normalizeSwitch maps YAML 1.1 booleans to on and off, because YAML tools rewrite an unquoted off as false.
func normalizeSwitch(value string) string {
	switch strings.ToLower(value) {
	case "on", "true", "yes":
		return "on"
	case "off", "false", "no":
		return "off"
	}
	return value
}

func errorAt(node ast.Node, format string, args ...any) error {
	return &yaml.SyntaxError{Message: fmt.Sprintf(format, args...), Token: node.GetToken()}
}
