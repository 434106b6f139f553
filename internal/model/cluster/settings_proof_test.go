package cluster

import (
	"testing"
)

func TestChangedSettingsLoseTheirProof(t *testing.T) {
	f := newFixture(t)
	store := f.store.WithAccepted(func() *Settings { return &Settings{Profile: "fast"} })
	if got := must[StoredSettings](t)(store.StoredSettings(testContext(t))); !got.Signed || got.Rejected {
		t.Errorf("a data node's settings: %+v", got)
	}
	overwrite(t, store.key(keyConfig), func(fields map[string]any) { fields["profile"] = "wide" })
	if got := must[StoredSettings](t)(store.StoredSettings(testContext(t))); got.Signed || !got.Rejected || got.Settings.Profile != "fast" {
		t.Errorf("other settings with the same HMAC: %+v", got)
	}
}
