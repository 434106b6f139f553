package cluster

import (
	"strings"
	"testing"
)

func TestExtensionPackageSuffix(t *testing.T) {
	if suffix, err := ExtensionPackageSuffix(ExtensionPackage("postgis-3", 15), 15); suffix != "postgis-3" || err != nil {
		t.Errorf("got %q, %v", suffix, err)
	}
	for _, name := range []string{"rum", "postgresql-16-rum", "postgresql-15-", "postgresql-15-rum-", "postgresql-15-.*", "postgresql-15-a b",
		"postgresql-15-rum=1", ExtensionPackage(strings.Repeat("a", 64), 15)} {
		if _, err := ExtensionPackageSuffix(name, 15); err == nil {
			t.Errorf("%q was accepted", name)
		}
	}
}
