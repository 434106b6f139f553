package config

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"math"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/goccy/go-yaml"

	"pgha/internal/base/fsx"
	"pgha/internal/base/textfile"
	"pgha/internal/host/firewall"
	"pgha/internal/model/cluster"
)

// Firewall modes.
const (
	FirewallPorts = firewall.ModePorts
	FirewallHost  = firewall.ModeHost
	FirewallOff   = firewall.ModeOff
)

// File is the node's own configuration, /etc/pgha/pgha.yml. Settings that
// all nodes share live in etcd (cluster.Settings) and are not repeated here.
type File struct {
	Cluster  string           `yaml:"cluster"`
	Name     string           `yaml:"name"`
	Role     cluster.NodeRole `yaml:"role"`
	Address  netip.Addr       `yaml:"address"`
	Ports    cluster.Ports    `yaml:"ports,omitempty"`
	Postgres Postgres         `yaml:"postgres,omitempty"`
	Firewall Firewall         `yaml:"firewall,omitempty"`
	Log      Log              `yaml:"log,omitempty"`
	Sandbox  Sandbox          `yaml:"sandbox,omitempty"`
}

// Postgres holds this node's PostgreSQL paths and resource settings.
type Postgres struct {
	DataDir string `yaml:"data_dir,omitempty"`
	BinDir  string `yaml:"bin_dir,omitempty"`
	// Memory is the amount that PostgreSQL is tuned for, such as "4GB" or "512MB". Empty means all of the host's memory.
	Memory string `yaml:"memory,omitempty"`
	// LogSize limits the total size of PostgreSQL's log files; empty means a share of their disk.
	LogSize string `yaml:"log_size,omitempty"`
	// Environment holds environment variables for PostgreSQL and the libraries and programs that it runs.
	Environment map[string]string `yaml:"environment,omitempty"`
}

// Firewall overrides the cluster's firewall settings on this host.
type Firewall struct {
	// Mode is empty to use the cluster's mode, or FirewallOff to install no nftables table regardless of it. FirewallPorts, which
	// earlier versions always wrote, is the same as empty.
	Mode string `yaml:"mode,omitempty"`
}

// Sandbox configures the confinement of managed processes.
type Sandbox struct {
	// Children is on or off. If off, Patroni, PostgreSQL and HAProxy are confined only by their user accounts and the systemd
	// unit's sandbox.
	Children string `yaml:"children,omitempty"`
	// Writable lists extra directories that the unit may write to, for tablespaces, WAL and archives.
	Writable []string `yaml:"writable,omitempty"`
}

// Values of Sandbox.Children.
const (
	ChildrenConfined   = "on"
	ChildrenUnconfined = "off"
)

// Log sets how much the daemon logs.
type Log struct {
	Level string `yaml:"level,omitempty"`
}

// Default returns a configuration with every default set.
func Default() File {
	return File{
		Cluster: "main",
		Role:    cluster.RoleData,
		Ports:   cluster.DefaultPorts(),
		Log:     Log{Level: "info"},
	}
}

// Load reads and checks the file at path. Every error names the file,
// the line and the key.
func Load(path string) (File, error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return File{}, fmt.Errorf("%s does not exist", path)
	}
	if err != nil {
		return File{}, fmt.Errorf("read configuration: %w", err)
	}
	return Parse(path, data)
}

// Parse parses and validates file, the contents of the file at path.
func Parse(path string, file []byte) (File, error) {
	plain, err := textfile.Decode(file)
	if err != nil {
		return File{}, fmt.Errorf("%s %w", path, err)
	}
	c, data := Default(), []byte(plain)
	dec := yaml.NewDecoder(strings.NewReader(plain), yaml.Strict())
	switch err := decodeYAML(dec, &c); {
	case errors.Is(err, errYAML):
		return File{}, fmt.Errorf("%s: %w", path, err)
	case errors.Is(err, io.EOF):
		c = Default() // report an empty file as missing keys
	case err != nil:
		return File{}, decodeError(path, data, err)
	}
	if err := decodeYAML(dec, new(any)); !errors.Is(err, io.EOF) {
		return File{}, fmt.Errorf("%s: the file contains more than one YAML document: only the first would apply", path)
	}
	c.Firewall.Mode, c.Sandbox.Children = normalizeSwitch(c.Firewall.Mode), normalizeSwitch(c.Sandbox.Children)
	if err := c.check(); err != nil {
		key, line := err.keys[0], 1
		for _, k := range err.keys {
			if n := lineOf(data, k); n > 0 {
				key, line = k, n
				break
			}
		}
		return File{}, fmt.Errorf("%s:%d: key %q: %w", path, line, key, err.err)
	}
	return c, nil
}

// decodeError describes a decoding error with its location and the expected type.
func decodeError(path string, data []byte, err error) error {
	var ye yaml.Error
	if !errors.As(err, &ye) || ye.GetToken() == nil {
		// Only the address has a custom decoder, whose errors have no position.
		return fmt.Errorf("%s:%d: key %q: the value is not an IP address: use a form such as 10.0.0.5",
			path, max(1, lineOf(data, "address")), "address")
	}
	line := ye.GetToken().Position.Line
	key, message := keyAt(data, line), ye.GetMessage()
	var overflow *yaml.OverflowError
	var typ *yaml.TypeError
	var unknown *yaml.UnknownFieldError
	switch {
	case errors.As(err, &overflow):
		message = fmt.Sprintf("%s is out of range: it must be %s", overflow.SrcNum, describeType(overflow.DstType))
	case errors.As(err, &typ):
		message = fmt.Sprintf("the value has type %s: it must be %s", typ.SrcType, describeType(typ.DstType))
	case errors.As(err, &unknown):
		message = "there is no such key"
		if name := "." + ye.GetToken().Value; !strings.HasSuffix("."+key, name) { // in braces, or first in a list item
			key = strings.TrimPrefix(key+name, ".")
		}
	}
	return fmt.Errorf("%s:%d: key %q: %s", path, line, key, message)
}

func describeType(t reflect.Type) string {
	if t != nil && t.Kind() == reflect.Uint16 {
		return "a number from 1 to 65535"
	}
	return "text"
}

// configError reports an invalid value. keys holds its dotted key, or two keys if two values conflict.
type configError struct {
	keys []string
	err  error
}

// Validate returns an error that names the key of the first invalid value.
func (f File) Validate() error {
	if err := f.check(); err != nil {
		return fmt.Errorf("%s: %w", err.keys[0], err.err)
	}
	return nil
}

func (f File) check() *configError {
	keyError := func(key string, err error) *configError { return &configError{keys: []string{key}, err: err} }
	if err := cluster.ValidateName("cluster name", f.Cluster); err != nil {
		return keyError("cluster", err)
	}
	if err := cluster.ValidateNodeName(f.Name); err != nil {
		return keyError("name", err)
	}
	if f.Role != cluster.RoleData && f.Role != cluster.RoleWitness {
		return keyError("role", fmt.Errorf("%q is not a role: use %s or %s", f.Role, cluster.RoleData, cluster.RoleWitness))
	}
	if err := checkAddress(f.Address); err != nil {
		return keyError("address", err)
	}
	if names, err := f.Ports.Check(); err != nil {
		for i, name := range names {
			names[i] = "ports." + name
		}
		return &configError{names, err}
	}
	switch f.Firewall.Mode {
	case "", FirewallPorts, FirewallOff:
	case FirewallHost:
		return keyError("firewall.mode",
			fmt.Errorf("this mode needs a trial run first: remove the key and use pgha firewall apply --mode %s --node %s", FirewallHost, f.Name))
	default:
		return keyError("firewall.mode",
			fmt.Errorf("%q is not a valid mode in this file: use %s, or remove the key to use the cluster's mode (pgha firewall show)", f.Firewall.Mode, FirewallOff))
	}
	if s := f.Sandbox.Children; s != "" && s != ChildrenConfined && s != ChildrenUnconfined {
		return keyError("sandbox.children", fmt.Errorf("%q is neither %s nor %s", s, ChildrenConfined, ChildrenUnconfined))
	}
	for _, dir := range f.Sandbox.Writable {
		if !filepath.IsAbs(dir) || filepath.Clean(dir) == "/" || strings.ContainsFunc(dir, unicode.IsControl) {
			return keyError("sandbox.writable",
				fmt.Errorf("%q is not a valid absolute directory path: use a list such as [/data/fast, /data/archive]", dir))
		}
	}
	if _, err := parseLevel(f.Log.Level); err != nil {
		return keyError("log.level", err)
	}
	if f.Postgres.Memory != "" {
		if err := checkMemory(f.Postgres.Memory); err != nil {
			return keyError("postgres.memory", err)
		}
	}
	if err := checkLogSize(f.Postgres.LogSize); err != nil {
		return keyError("postgres.log_size", err)
	}
	for _, name := range slices.Sorted(maps.Keys(f.Postgres.Environment)) {
		if err := CheckEnvVar(name, f.Postgres.Environment[name]); err != nil {
			return keyError("postgres.environment", err)
		}
	}
	if dir := f.Postgres.DataDir; dir != "" && !filepath.IsAbs(dir) {
		return keyError("postgres.data_dir", fmt.Errorf("%q is not an absolute path", dir))
	}
	if dir := f.Postgres.BinDir; dir != "" && !filepath.IsAbs(dir) {
		return keyError("postgres.bin_dir", fmt.Errorf("%q is not an absolute path", dir))
	}
	return nil
}

// CheckEnvVar returns an error if the variable is not allowed in PostgreSQL's environment.
func CheckEnvVar(name, value string) error {
	switch {
	case name == "" || strings.ContainsAny(name, "=\x00") || strings.Contains(value, "\x00"):
		return fmt.Errorf("%q is not a valid environment variable: write it as NAME: value", name)
	case strings.HasPrefix(name, "PGHA_") || strings.HasPrefix(name, "PG_OOM_"):
		return fmt.Errorf("%s is set by pgha: remove it", name)
	}
	return nil
}

// checkAddress rejects an address that cannot identify this node in the member list and in certificates.
func checkAddress(a netip.Addr) error {
	switch {
	case !a.IsValid():
		return errors.New("the value is missing: specify the address at which the other nodes reach this node")
	case a.IsUnspecified(), a.IsLoopback(), a.IsMulticast(), a.Zone() != "", a.Is4In6():
		return fmt.Errorf("%q is not an address that other nodes can reach", a)
	}
	return nil
}

// Save writes the configuration with an explanatory header comment.
func (f File) Save(path string) error {
	body, err := yaml.Marshal(f)
	if err != nil {
		return fmt.Errorf("encode configuration: %w", err)
	}
	head := "# This node's own settings. pgha reads them at start: systemctl restart pgha\n" +
		"# (PostgreSQL goes on running). Settings of the whole cluster are kept in the cluster.\n"
	return fsx.WriteFile(path, append([]byte(head), body...), 0o644, fsx.KeepOwner, fsx.KeepOwner)
}

func checkLogSize(s string) error {
	if s == "" {
		return nil
	}
	n, err := ParseBytes(s)
	if err == nil && n < 10<<20 {
		err = fmt.Errorf("%s is out of range: use at least 10MB, or the log is deleted before you can read it", s)
	}
	return err
}

func checkMemory(s string) error {
	n, err := ParseBytes(s)
	if err == nil && n < 128<<20 {
		err = fmt.Errorf("%s is out of range: PostgreSQL needs at least 128MB", s)
	}
	return err
}

// lineOf returns the line number of a dotted key, or 0 if it is absent.
func lineOf(data []byte, key string) int {
	p, err := yaml.PathString("$." + key)
	if err != nil {
		return 0
	}
	n, err := p.ReadNode(bytes.NewReader(data))
	if err != nil || n.GetToken() == nil {
		// The key may be written in its dotted form.
		return 1 + slices.IndexFunc(strings.Split(string(data), "\n"), func(line string) bool { return strings.HasPrefix(line, key) })
	}
	return n.GetToken().Position.Line
}

// keyAt returns the full dotted key at a line. It finds the parent keys by indentation.
func keyAt(data []byte, line int) string {
	lines := strings.Split(string(data), "\n")
	path, limit := "", math.MaxInt
	for i := min(line, len(lines)) - 1; i >= 0 && limit > 0; i-- {
		text := strings.TrimLeft(lines[i], " \t")
		indent := len(lines[i]) - len(text)
		if text = strings.TrimSpace(text); text == "" || text[0] == '#' || indent >= limit {
			continue
		}
		if text[0] == '-' || text[0] == '{' {
			limit = indent + 1 // a list may have the same indentation as its key
			continue
		}
		key, _, _ := strings.Cut(text, ":")
		key = strings.Trim(key, `"' `)
		if limit = indent; path != "" {
			key += "." + path
		}
		path = key
	}
	return path
}

// SetPort sets a port from a command-line argument such as "patroni=8009". Call Validate after setting all ports to detect conflicts.
func (f *File) SetPort(s string) error {
	name, num, ok := strings.Cut(s, "=")
	n, err := strconv.ParseUint(num, 10, 16)
	if !ok || err != nil || n == 0 {
		return errors.New("use the form NAME=N with N from 1 to 65535")
	}
	for _, p := range f.Ports.All() {
		if p.Name == name {
			*p.Number = uint16(n)
			return nil
		}
	}
	return fmt.Errorf("there is no port %q: use one of %s", name, PortNames())
}

// PortNames lists the names that SetPort knows.
func PortNames() string {
	var names []string
	for _, p := range new(cluster.Ports).All() {
		names = append(names, p.Name)
	}
	return strings.Join(names, ", ")
}

func parseLevel(s string) (slog.Level, error) {
	var l slog.Level
	if err := l.UnmarshalText([]byte(s)); err != nil {
		return l, fmt.Errorf("%q is not a log level: use debug, info, warn or error", s)
	}
	return l, nil
}

// PGMajor returns PostgreSQL's major version, or 0 on a node that does not run it.
func (f File) PGMajor() int {
	if f.Role != cluster.RoleData {
		return 0
	}
	return MajorFromBinDir(f.Postgres.BinDir)
}

// MajorFromBinDir returns PostgreSQL's major version from a path such as /usr/lib/postgresql/15/bin, or 0 if the path has none.
func MajorFromBinDir(binDir string) int {
	n, err := strconv.Atoi(filepath.Base(filepath.Dir(binDir)))
	if err != nil {
		return 0
	}
	return n
}
