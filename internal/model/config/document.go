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

// document is the YAML form of the settings. A missing key means the default.
type document struct {
	Profile    text                    `yaml:"profile"`
	Async      text                    `yaml:"async"`
	Strict     text                    `yaml:"strict"`
	MD5        text                    `yaml:"md5"`
	Clients    []text                  `yaml:"clients"`
	Probes     []text                  `yaml:"probes"`
	SAN        []text                  `yaml:"san"`
	Floating   []text                  `yaml:"floating"`
	Drain      text                    `yaml:"drain"`
	Pooler     text                    `yaml:"pooler"`
	DirectPort text                    `yaml:"direct_port"`
	HostEvents text                    `yaml:"host_events"`
	WarmCache  text                    `yaml:"warm_cache"`
	Window     text                    `yaml:"updates.window"`
	Reboot     text                    `yaml:"updates.reboot"`
	HBA        []text                  `yaml:"hba"`
	Slots      []text                  `yaml:"slots"`
	FWMode     text                    `yaml:"firewall.mode"`
	FWManagers []text                  `yaml:"firewall.managers"`
	FWRules    []text                  `yaml:"firewall.rules"`
	FWLog      text                    `yaml:"firewall.log"`
	PostgreSQL map[string]text         `yaml:"postgresql"`
	Nodes      map[string]nodeDocument `yaml:"nodes"`
}

type nodeDocument struct {
	Memory     text            `yaml:"memory"`
	FWMode     text            `yaml:"firewall.mode"`
	FWManagers []text          `yaml:"firewall.managers"`
	FWRules    []text          `yaml:"firewall.rules"`
	FWLog      text            `yaml:"firewall.log"`
	PostgreSQL map[string]text `yaml:"postgresql"`
}

// ParseDocument returns the settings in doc, which was generated from current and then edited.
func ParseDocument(current cluster.Settings, doc string) (cluster.Settings, error) {
	plain, err := textfile.Decode([]byte(doc))
	if err != nil {
		return current, BadRequest(fmt.Errorf("the file %w", err))
	}
	var d document
	dec := yaml.NewDecoder(strings.NewReader(plain), yaml.Strict())
	if err := decodeYAML(dec, &d); err != nil && !errors.Is(err, io.EOF) {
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
	var changes []Change
	for name, value := range d.PostgreSQL {
		changes = append(changes, Change{Key: ParameterPrefix + name, Value: string(value)})
	}
	s, err = Apply(s, "", changes)
	for node, nd := range d.Nodes {
		if err != nil {
			break
		}
		changes = nil
		if nd.Memory != "" {
			changes = append(changes, Change{Key: KeyMemory, Value: string(nd.Memory)})
		}
		for _, x := range firewallSettings {
			for _, v := range documentValues(nd, x.key) {
				op := ChangeSet
				if x.list {
					op = ChangeAdd
				}
				changes = append(changes, Change{Key: x.key, Value: v, Op: op})
			}
		}
		for name, value := range nd.PostgreSQL {
			changes = append(changes, Change{Key: ParameterPrefix + name, Value: string(value)})
		}
		s, err = Apply(s, node, changes)
	}
	return s, err
}

// documentValues returns the values of key in a document or nodeDocument.
func documentValues(doc any, key string) (values []string) {
	fields := reflect.ValueOf(doc)
	for i := range fields.NumField() {
		if fields.Type().Field(i).Tag.Get("yaml") != key {
			continue
		}
		switch v := fields.Field(i).Interface().(type) {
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

// documentError formats a YAML error with its line number.
func documentError(err error) error {
	var ye yaml.Error
	if !errors.As(err, &ye) || ye.GetToken() == nil {
		return fmt.Errorf("the settings cannot be read: %w", err)
	}
	return fmt.Errorf("line %d: %s", ye.GetToken().Position.Line, ye.GetMessage())
}
