package config

import (
	"strings"
	"testing"
)

func TestClusterFileBackups(t *testing.T) {
	const (
		head = "nodes: [{name: a, address: 10.0.0.1}, {name: b, address: 10.0.0.2}]\nbackups: "
		blob = "azure://acme/backups"
		id   = "22222222-2222-2222-2222-222222222222"
	)
	for section, want := range map[string]PlannedBackups{
		"":                             {},
		"{repository: file:///srv/b/}": {Repository: "file:///srv/b"},
		"{repository: " + blob + ", identity: yes, client_id: " + id + "}": {blob, true, id},
	} {
		if f, err := ParseClusterFile("f", []byte(head+section)); err != nil || f.Backups != want {
			t.Errorf("%s: got %+v, %v", section, f.Backups, err)
		}
	}
	for _, c := range [][2]string{
		{"{identity: true}", "backups.repository"},
		{"{repository: " + blob + "}", "needs an access key"},
		{"{repository: '" + blob + "?sig=hunter2', identity: true}", "backups.repository"},
		{"{repository: " + blob + ", key: hunter2}", "no such key"},
		{"{repository: " + blob + ", identity: hunter2}", "true or false"},
		{"{repository: " + blob + ", client_id: " + id + "}", "add identity: true"},
		{"{repository: " + blob + ", identity: true, client_id: hunter2}", "backups.client_id"},
		{"{repository: file:///srv/b, identity: true}", "only with azure://"},
	} {
		_, err := ParseClusterFile("f", []byte(head+c[0]))
		if err == nil || !strings.Contains(err.Error(), c[1]) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got %v, want %q and no secret", c[0], err, c[1])
		}
	}
}
