package cluster

import (
	"encoding/json"
	"testing"
)

func TestMemberProofCoversSite(t *testing.T) {
	var key SealingKey
	// Versions without sites signed the first form.
	for signedSite, fields := range map[string]string{"": `{"Name":"n","Role":"data"}`, "west": `{"Name":"n","Role":"data","Site":"west"}`} {
		proof, err := key.sign("id", macKindMember, json.RawMessage(fields))
		if err != nil {
			t.Fatal(err)
		}
		for _, site := range []string{"", "west", "east"} {
			if ok := key.verify("id", macKindMember, Member{Name: "n", Role: RoleData, Site: site}.signedFields(),
				proof); ok != (site == signedSite) {
				t.Errorf("proof of %s for site %q: %t", fields, site, ok)
			}
		}
	}
}
