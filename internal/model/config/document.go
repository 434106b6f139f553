package config

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/goccy/go-yaml"

	"pgha/internal/base/textfile"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
)

const documentHeader = `# All cluster settings. When you save and exit, pgha validates and shows your changes,
# and asks for confirmation before applying them. An unchanged file changes nothing.
# A setting that you delete reverts to its default.
`

// FormatDocument formats the settings as YAML for an editor. values are the effective settings; automatically sized parameters
// among them appear as comments.
func FormatDocument(s cluster.Settings, values []Value) string {
	var b strings.Builder
	b.WriteString(documentHeader)
	for _, x := range settings {
		fmt.Fprintf(&b, "\n# %s\n", x.help)
		if !x.list {
			fmt.Fprintf(&b, "%s: %s\n", x.key, strconv.Quote(joinValues(x, x.get(s))))
			continue
		}
		items := x.get(s)
		if len(items) == 0 {
			fmt.Fprintf(&b, "%s: []\n", x.key)
			continue
		}
		fmt.Fprintf(&b, "%s:\n", x.key)
		for _, v := range items {
			fmt.Fprintf(&b, "  - %s\n", strconv.Quote(v))
		}
	}
	b.WriteString("\n# PostgreSQL parameters for all nodes.\n")
	writeParameters(&b, "", s.Postgres)
	for _, v := range values {
		if name, ok := strings.CutPrefix(v.Key, ParameterPrefix); ok && v.Node == "" && !v.Quiet && v.Where == string(patroni.OriginSized) {
			fmt.Fprintf(&b, "  # %s: %s  (%s)\n", name, strconv.Quote(v.Value), v.Where)
		}
	}
	fmt.Fprintf(&b, "\n# Per-node settings: memory (used to size PostgreSQL; %s), firewall.NAME and postgresql.\n", describeHostMemory())
	b.WriteString("nodes:\n")
	if len(s.Nodes) == 0 {
		b.WriteString("  # n1:\n  #   memory: \"4GB\"\n  #   postgresql:\n  #     work_mem: \"8MB\"\n")
	}
	for _, name := range slices.Sorted(maps.Keys(s.Nodes)) {
		fmt.Fprintf(&b, "  %s:\n", name)
		if m := s.Nodes[name].Memory; m != "" {
			fmt.Fprintf(&b, "    memory: %s\n", strconv.Quote(m))
		}
		for _, x := range firewallSettings {
			values := x.get(s.Nodes[name].Firewall)
			switch {
			case len(values) == 0:
			case !x.list:
				fmt.Fprintf(&b, "    %s: %s\n", x.key, strconv.Quote(values[0]))
			default:
				fmt.Fprintf(&b, "    %s:\n", x.key)
				for _, v := range values {
					fmt.Fprintf(&b, "      - %s\n", strconv.Quote(v))
				}
			}
		}
		if p := s.Nodes[name].Postgres; len(p) > 0 {
			writeParameters(&b, "    ", p)
		}
	}
	return b.String()
}

func writeParameters(b *strings.Builder, indent string, p map[string]string) {
	fmt.Fprintf(b, "%spostgresql:\n", indent)
	for _, name := range slices.Sorted(maps.Keys(p)) {
		fmt.Fprintf(b, "%s  %s: %s\n", indent, name, strconv.Quote(p[name]))
	}
}

// documentType returns the struct that the YAML form of the settings is decoded into. It is made from the rows, so that the decoder
// reports an unknown key or a wrong type with its line. A missing key means the default.
func documentType() reflect.Type {
	perNode := []setting{{key: KeyMemory}}
	for _, x := range firewallSettings {
		perNode = append(perNode, x.asSetting())
	}
	nodes := reflect.StructField{Name: "Nodes", Tag: `yaml:"nodes"`, Type: reflect.MapOf(reflect.TypeFor[string](), sectionType(perNode))}
	return sectionType(settings, nodes)
}

func sectionType(rows []setting, fields ...reflect.StructField) reflect.Type {
	for i, x := range rows {
		f := reflect.StructField{Name: fmt.Sprint("Row", i), Tag: reflect.StructTag(fmt.Sprintf("yaml:%q", x.key)), Type: textType}
		if x.list {
			f.Type = reflect.SliceOf(textType)
		}
		fields = append(fields, f)
	}
	parameters := reflect.StructField{Name: "PostgreSQL", Tag: `yaml:"postgresql"`, Type: reflect.TypeFor[map[string]text]()}
	return reflect.StructOf(append(fields, parameters))
}

// ParseDocument returns the settings in doc, which was generated from current and then edited.
func ParseDocument(current cluster.Settings, doc string) (cluster.Settings, error) {
	plain, err := textfile.Decode([]byte(doc))
	if err != nil {
		return current, BadRequest(fmt.Errorf("the file %w", err))
	}
	d := reflect.New(documentType()).Elem()
	dec := yaml.NewDecoder(strings.NewReader(plain), yaml.Strict())
	if err := decodeYAML(dec, d.Addr().Interface()); err != nil && !errors.Is(err, io.EOF) {
		return current, BadRequest(documentError(err))
	}
	if err := decodeYAML(dec, new(any)); !errors.Is(err, io.EOF) {
		return current, BadRequest(errors.New("the settings contain more than one YAML document, and only the first would apply: " +
			"remove the line ---"))
	}
	s := cluster.Settings{Change: current.Change, Site: current.Site}
	for _, x := range settings {
		if err := x.set(&s, documentValues(d, x.key)); err != nil {
			return current, BadRequest(err)
		}
	}
	s, err = Apply(s, "", parameterChanges(d))
	for name, section := range d.FieldByName("Nodes").Seq2() {
		if err != nil {
			break
		}
		var changes []Change
		for _, v := range documentValues(section, KeyMemory) {
			changes = append(changes, Change{Key: KeyMemory, Value: v})
		}
		for _, x := range firewallSettings {
			for _, v := range documentValues(section, x.key) {
				op := ChangeSet
				if x.list {
					op = ChangeAdd
				}
				changes = append(changes, Change{Key: x.key, Value: v, Op: op})
			}
		}
		s, err = Apply(s, name.String(), append(changes, parameterChanges(section)...))
	}
	return s, err
}

// documentValues returns the values of key in a document, or in its section for a node.
func documentValues(section reflect.Value, key string) (values []string) {
	for field, value := range section.Fields() {
		if field.Tag.Get("yaml") != key {
			continue
		}
		switch v := value.Interface().(type) {
		case text:
			if v != "" {
				values = append(values, normalizeSwitch(string(v)))
			}
		case []text:
			for _, item := range v {
				values = append(values, string(item))
			}
		}
	}
	return values
}

// parameterChanges returns the PostgreSQL parameters of a document or a section, sorted by name.
func parameterChanges(section reflect.Value) (changes []Change) {
	for name, value := range section.FieldByName("PostgreSQL").Seq2() {
		changes = append(changes, Change{Key: ParameterPrefix + name.String(), Value: value.String()})
	}
	slices.SortFunc(changes, func(a, b Change) int { return strings.Compare(a.Key, b.Key) })
	return changes
}

// documentError formats a YAML error with its line number.
func documentError(err error) error {
	var ye yaml.Error
	if !errors.As(err, &ye) || ye.GetToken() == nil {
		return fmt.Errorf("the settings cannot be read: %w", err)
	}
	return fmt.Errorf("line %d: %s", ye.GetToken().Position.Line, ye.GetMessage())
}
