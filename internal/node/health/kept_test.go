package health

import (
	"strings"
	"testing"

	"pgha/api"
)

func TestKeptDataIsDeletedOnlyBesideAPrimary(t *testing.T) {
	holder := api.MemberStatus{Name: "n2", Reachable: true, DataDir: api.DataDir{Kept: "data.aside"}}
	for _, serves := range []bool{true, false} {
		primary := api.MemberStatus{Name: "n1", Reachable: serves, Postgres: api.Primary}
		text := strings.Join(keptData([]api.MemberStatus{primary, holder}).Lines(), "")
		if strings.Contains(text, "then delete it") != serves || !strings.Contains(text, "data.aside") {
			t.Errorf("the primary serves: %v: %s", serves, text)
		}
	}
}
