package ops

import (
	"encoding/json"
	"slices"
	"testing"

	"pgha/internal/model/cluster"
)

// Released versions read a sealed value as a JSON byte string, whose plaintext is JSON.
func TestSealedKeepsItsFormat(t *testing.T) {
	key := cluster.SealingKey{1}
	sealed, err := Seal(key, "ID", "ldap", []string{"secret"})
	if err != nil {
		t.Fatal(err)
	}
	stored, _ := json.Marshal(sealed)
	if want, _ := json.Marshal([]byte(sealed)); string(stored) != string(want) {
		t.Errorf("the stored value is %s, want %s", stored, want)
	}
	if plain, err := cluster.Decrypt(key, "ID", "ldap", sealed); string(plain) != `["secret"]` {
		t.Errorf("the plaintext is %s: %v", plain, err)
	}
	if got, err := sealed.Open(key, "ID", "ldap"); !slices.Equal(got, []string{"secret"}) {
		t.Errorf("Open returns %q: %v", got, err)
	}
	if _, err := sealed.Open(key, "ID", "notify"); err == nil {
		t.Error("a value can be opened under another name")
	}
}
