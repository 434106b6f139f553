//go:build integration || full

package patroni

import (
	_ "embed"
	"testing"
)

//go:embed testdata/private_names.py
var privateNamesScript string

func TestPatchesDeclarePrivateNames(t *testing.T) {
	runLauncherScript(t, privateNamesScript+"compare_declarations()")
}

// The names are an attribute of an instance, and a method that a patch only calls.
func TestLauncherNoticesRenames(t *testing.T) {
	runLauncherScript(t, privateNamesScript+"rename('_rewind', '_get_local_timeline_lsn_from_controldata')")
}
