package programs

import (
	"slices"
	"testing"

	"pgha/api"
)

func TestParseAutoConf(t *testing.T) {
	got := parseAutoConf("# Do not edit\n\nShared_Buffers = '900GB'\nport = '1'\n")
	if want := []api.ForeignParameter{{Name: "shared_buffers", Value: "900GB", Where: WhereAlterSystem}}; !slices.Equal(got, want) {
		t.Errorf("got %v", got)
	}
}
