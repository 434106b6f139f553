//go:build integration || full

package apt

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestAptQueriesNameConflictingSources(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"apt.conf":     `Dir::Etc "` + dir + `"; Dir::Cache "` + dir + `";`,
		"sources.list": "deb [signed-by=/a.asc] file:/pgdg noble-pgdg main\ndeb [signed-by=/b.gpg] file:/pgdg noble-pgdg main\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("APT_CONFIG", filepath.Join(dir, "apt.conf"))
	_, holdsErr := listHolds(t.Context())
	_, candidatesErr := Candidates(t.Context(), "postgresql")
	for _, err := range []error{holdsErr, candidatesErr} {
		if err == nil || !strings.Contains(err.Error(), "/b.gpg") {
			t.Errorf("got %v, want the conflicting key", err)
		}
	}
}
