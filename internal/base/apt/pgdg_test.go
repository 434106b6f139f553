package apt

import (
	"strings"
	"testing"
)

func TestValidatePGDG(t *testing.T) {
	for p, valid := range map[PGDG]bool{
		{}: true, {Mirror: "http://[::1]:3142/pgdg/"}: true, {Mirror: "file:///srv/pgdg", KeyFile: "pgdg.go"}: true,
		{Mirror: "mirror.example"}: false, {Mirror: "https://"}: false, {Mirror: "https://user:secret@mirror.example"}: false,
		{Mirror: "http://a\nTrusted:yes"}: false, {Mirror: "http://a b"}: false, {Mirror: "http://" + strings.Repeat("a", 500)}: false,
		{KeyFile: "absent"}: false, {KeyFile: "."}: false,
	} {
		if err := p.Validate(); (err == nil) != valid || err != nil && strings.Contains(err.Error(), "secret") {
			t.Errorf("%+v: %v", p, err)
		}
	}
}
