package deps

import (
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

const module = "pgha/"

// layer is a set of directories at the same level. Its packages may import packages of lower layers.
type layer struct {
	dirs []string
	// shared lists the packages that others in this layer may import, lowest first. "*" allows all.
	shared []string
}

// layers lists the tree from top to bottom. DEVELOPERS.md has the same list as a diagram.
var layers = []layer{
	{dirs: []string{"cmd", "tests", "packaging"}, shared: []string{"*"}},
	{dirs: []string{"internal/setup"}},
	{dirs: []string{"internal/daemon"}, shared: []string{"internal/daemon/gatekeeper"}},
	{dirs: []string{"internal/ops"}, shared: []string{
		"internal/ops", "internal/ops/switchover", "internal/ops/restart", "internal/ops/integrity",
	}},
	{
		dirs: []string{"internal/node"},
		shared: []string{
			"internal/node/datasafety", "internal/node/install", "internal/node", "internal/node/programs", "internal/node/selffence",
			"internal/node/advice",
		},
	},
	{dirs: []string{"internal/ui", "internal/lab"}, shared: []string{"internal/lab/netlab", "internal/ui/prose"}},
	{dirs: []string{"api"}},
	{dirs: []string{"internal/model"}, shared: []string{"internal/model/pki", "internal/model/cluster"}},
	{
		dirs:   []string{"internal/gate", "internal/pg", "internal/host", "embedded", "supervisor", "systemd"},
		shared: []string{"internal/gate", "supervisor/confine", "internal/host/firewall", "internal/pg/truncated"},
	},
	{dirs: []string{"internal/base"}, shared: []string{"*"}},
	{dirs: []string{"assets", "docs"}},
}

// parts lists the subpackages of the packages that are divided by job, lowest first. A part imports only earlier parts. Within its
// layer, only its own package and the later parts import it.
var parts = map[string][]string{
	"internal/ops/backup": {
		"dates", "settings", "archiving", "repository", "channel", "localrepo", "inventory", "deletion", "diskguard", "recoverybundle",
		"otherwriter", "take", "scheduler", "enable",
	},
	"internal/ops/restore": {
		"external", "locate", "message", "target", "datadirs", "selection", "heartbeat", "archivewal", "points", "engine", "worker",
		"planner", "sidecopy", "partial", "dropsearch", "check", "rescue", "inplace", "freshhost",
	},
}

// mayImportPart reports whether a package may import a part in its own layer.
func mayImportPart(from, to string) bool {
	whole := path.Dir(to)
	rank := slices.Index(parts[whole], path.Base(to))
	isLaterPart := path.Dir(from) == whole && slices.Index(parts[whole], path.Base(from)) > rank
	return rank >= 0 && (from == whole || isLaterPart)
}

// restricted lists the directories that only some packages may import, besides tests.
var restricted = map[string][]string{
	"embedded": { // links etcd's server
		"cmd/pgha", "internal/setup", "internal/daemon", "internal/daemon/etcd", "internal/daemon/telemetry", "internal/ops/recovery",
	},
	"internal/ui":  {"cmd/pgha", "internal/ui/doctor", "internal/ui/web"},
	"internal/lab": {"cmd/pgha", "internal/lab/demobed"},
	"docs":         {"cmd/pgha"},
}

func isWithin(pkg, dir string) bool { return pkg == dir || strings.HasPrefix(pkg, dir+"/") }

// layerOf returns the index of a package's layer and the layer's directory that contains it, or -1.
func layerOf(pkg string) (int, string) {
	for i, l := range layers {
		for _, dir := range l.dirs {
			if isWithin(pkg, dir) {
				return i, dir
			}
		}
	}
	return -1, ""
}

// mayImport reports whether the source files of one package may import another.
func mayImport(from, to string) bool {
	fromLayer, fromDir := layerOf(from)
	toLayer, toDir := layerOf(to)
	if allowed, ok := restricted[toDir]; ok && fromDir != "tests" && !slices.Contains(allowed, from) {
		return false
	}
	if fromLayer < 0 || fromDir != toDir {
		return fromLayer >= 0 && fromLayer < toLayer
	}
	if parts[path.Dir(to)] != nil {
		return mayImportPart(from, to)
	}
	shared := layers[toLayer].shared
	if slices.Contains(shared, "*") || from == "internal/daemon" { // the daemon assembles its components
		return true
	}
	if from == "internal/daemon/telemetry" && to != "internal/daemon" { // telemetry reads them
		return true
	}
	fromRank, toRank := slices.Index(shared, from), slices.Index(shared, to)
	return toRank >= 0 && (fromRank < 0 || toRank < fromRank)
}

// mayImportInTest is mayImport for test files, which may also use the test kit.
func mayImportInTest(from, to string) bool {
	return from == to || mayImport(from, to) || isWithin(to, "tests")
}

func TestImportDirection(t *testing.T) {
	for _, f := range moduleFiles(t) {
		if i, _ := layerOf(f.dir()); i < 0 {
			t.Errorf("%s is in no layer", f.path)
		}
		allowed := mayImport
		if strings.HasSuffix(f.path, "_test.go") {
			allowed = mayImportInTest
		}
		for _, spec := range f.ast.Imports {
			if to, inModule := strings.CutPrefix(strings.Trim(spec.Path.Value, `"`), module); inModule && !allowed(f.dir(), to) {
				t.Errorf("%s: %s must not import %s", position(spec), f.dir(), to)
			}
		}
	}
}

func TestLayersAreDocumented(t *testing.T) {
	guide, err := os.ReadFile(path.Join(root, "DEVELOPERS.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range layers {
		for _, dir := range l.dirs {
			if !strings.Contains(string(guide), dir) {
				t.Errorf("DEVELOPERS.md does not mention %s", dir)
			}
		}
	}
}

func TestMayImport(t *testing.T) {
	for _, c := range []struct {
		from, to string
		want     bool
	}{
		{"cmd/pgha", "internal/ui/web", true},
		{"cmd/pgha", "tests/kit/wait", false},
		{"tests/suites/bootstrap", "cmd/pgha", false},
		{"tests/suites/bootstrap", "embedded", true},
		{"internal/daemon", "internal/daemon/server", true},
		{"internal/daemon", "internal/ui/doctor", false},
		{"internal/daemon", "internal/lab", false},
		{"internal/daemon/hostfirewall", "internal/daemon/server", false},
		{"internal/daemon/hostfirewall", "internal/ops", true},
		{"internal/ops/member", "internal/ops/switchover", true},
		{"internal/ops/member", "internal/ops/database", false},
		{"internal/ops", "internal/ops/switchover", false},
		{"internal/ops/restore", "internal/ops/restore/inplace", true},
		{"internal/ops/restore/inplace", "internal/ops/restore/engine", true},
		{"internal/ops/restore/engine", "internal/ops/restore/inplace", false},
		{"internal/ops/restore/engine", "internal/ops/restore", false},
		{"internal/ops/restore", "internal/ops/restore/unlisted", false},
		{"internal/ops/backup", "internal/ops/restore/engine", false},
		{"internal/ops/recovery", "embedded", true},
		{"internal/node", "embedded", false},
		{"internal/node", "internal/ops", false},
		{"internal/node/install", "internal/node", false},
		{"internal/ui/bundle", "api", true},
		{"internal/ui/bundle", "internal/node", false},
		{"internal/ui/watch", "internal/ui/web", false},
		{"internal/model/config", "api", false},
		{"internal/model/cluster", "internal/model/pki", true},
		{"internal/model/pki", "internal/model/cluster", false},
		{"internal/pg/patroni", "supervisor", false},
		{"internal/pg/patroni", "internal/pg/postgres", false},
		{"internal/pg/haproxy", "assets", true},
		{"assets", "internal/base/fsx", false},
		{"unknown", "internal/base/fsx", false},
		{"cmd/pgha", "unknown", false},
	} {
		if got := mayImport(c.from, c.to); got != c.want {
			t.Errorf("%s may import %s: %v, want %v", c.from, c.to, got, c.want)
		}
	}
}
