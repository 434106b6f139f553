package install

import (
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// unlistedPaths gives the reason for each method of config.Paths whose path is not in the table.
var unlistedPaths = map[string]string{
	"EtcdDiffers":  "a healthy node has none",
	"Restored":     "it exists only until the first start",
	"SetupLog":     "only init and join write it",
	"FloatingHook": "the operator supplies it",
	"LDAPDir":      "it is rendered from the settings, and only while LDAP is on",
	"PoolerDir":    "it is rendered from the settings, and only while the pooler is on",
}

func TestEveryPathIsInTheTable(t *testing.T) {
	p := config.DefaultPaths()
	files := Files(p, cluster.RoleData)
	for method, value := range reflect.ValueOf(p).Methods() {
		pathOf, isPath := value.Interface().(func() string)
		if !isPath {
			continue
		}
		isListed := slices.ContainsFunc(files, func(f File) bool {
			matches, _ := filepath.Match(f.Path, pathOf())
			return matches
		})
		isRuntimeFile := filepath.Dir(pathOf()) == p.Run || filepath.Dir(filepath.Dir(pathOf())) == p.Run // every boot clears it
		if isExcluded := isRuntimeFile || unlistedPaths[method.Name] != ""; isListed == isExcluded {
			t.Errorf("Paths.%s must be either in fileTable or in unlistedPaths", method.Name)
		}
	}
}

func TestWitnessHasNoSecretsOfDataNodes(t *testing.T) {
	p := config.DefaultPaths()
	for _, f := range Files(p, cluster.RoleWitness) {
		if f.Path == p.SealingKey() || f.Path == p.SealedCAKey() || f.Path == p.Secrets() {
			t.Errorf("a witness has %s", f.Path)
		}
	}
}
