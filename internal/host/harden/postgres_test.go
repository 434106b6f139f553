package harden

import (
	"strings"
	"testing"
)

// hbaFromText parses text the way pg_hba_file_rules does.
func hbaFromText(text string) []hbaLine {
	var rows [][]string
	for i, line := range strings.Split(strings.TrimSpace(text), "\n") {
		f := strings.Fields(line)
		row := []string{string(rune('1' + i)), f[0], f[1], f[2], "", "", f[len(f)-1], ""}
		if f[0] != "local" {
			address, mask, _ := strings.Cut(f[3], "/")
			row[4], row[5] = address, mask
		}
		rows = append(rows, row)
	}
	return parseHBALines(rows)
}

const pghaHBA = `local all postgres peer
hostssl all postgres all cert
hostssl replication replicator 10.0.0.1/255.255.255.255 cert
hostssl all replicator,rewinder all reject
hostssl all all 10.0.0.0/255.255.0.0 scram-sha-256
host all all all reject`

func TestHBAChecks(t *testing.T) {
	for _, c := range []struct {
		name     string
		evaluate func([]hbaLine) []string
		lines    string
		want     int // number of violations
	}{
		{"pgha's own", hbaWithoutTLS, pghaHBA, 0},
		{"pgha's own", hbaWeakMethods, pghaHBA, 0},
		{"pgha's own", hbaMissingFinalReject, pghaHBA, 0},
		{"pgha's own", hbaOpenToWorld, pghaHBA, 0},
		{"without TLS", hbaWithoutTLS, "host all all 10.0.0.0/255.0.0.0 scram-sha-256\nhostnossl a b all cert", 2},
		{"refused without TLS", hbaWithoutTLS, "hostnossl all all all reject", 0},
		{"trust", hbaWeakMethods, "hostssl all all all trust\nlocal all all trust\nlocal all all peer\nhostssl all all all md5", 3},
		{"peer over the network", hbaWeakMethods, "hostssl all all all peer", 1},
		{"an open end", hbaMissingFinalReject, "host all all all reject\nhostssl all all all scram-sha-256", 1},
		{"an end for one database", hbaMissingFinalReject, "host app all all reject", 1},
		{"the world", hbaOpenToWorld, "hostssl all all 0.0.0.0/0.0.0.0 scram-sha-256\nhostssl all all ::/:: scram-sha-256\nhostssl all all all scram-sha-256", 3},
		{"the world with certificates", hbaOpenToWorld, "hostssl all all all cert", 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := c.evaluate(hbaFromText(c.lines)); len(got) != c.want {
				t.Errorf("got %q, want %d", got, c.want)
			}
		})
	}
}

func TestFindPasswordLine(t *testing.T) {
	for _, c := range []struct {
		name, role, lines, want string // the line's number, "" for none
	}{
		{"postgres has a line of its own", "postgres", pghaHBA, ""},
		{"another superuser is one of all", "boss", pghaHBA, "5"},
		{"refused before", "boss", "host all boss all reject\nhostssl all all all scram-sha-256", ""},
		{"refused for one network alone", "boss", "hostssl all boss 10.0.0.0/255.0.0.0 reject\nhostssl all all all scram-sha-256", "2"},
		{"in a group", "boss", "hostssl all +admins all scram-sha-256", "1"},
		{"replication is no login", "boss", "hostssl replication all all scram-sha-256", ""},
		{"over the socket", "boss", "local all all scram-sha-256", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			line, ok := findPasswordLine(hbaFromText(c.lines), c.role)
			if line.number != c.want || ok != (c.want != "") {
				t.Errorf("got line %q, want %q", line.number, c.want)
			}
		})
	}
}

func TestStrongCiphers(t *testing.T) {
	for list, want := range map[string]bool{
		"ECDHE+AESGCM:ECDHE+CHACHA20":   true,
		"ECDHE-ECDSA-AES256-GCM-SHA384": true,
		"ECDHE+AESGCM:!aNULL":           true,
		"HIGH:MEDIUM:+3DES:!aNULL":      false,
		"ECDHE-ECDSA-AES128-SHA":        false,
		"AES256-GCM-SHA384":             false,
		"":                              false,
		"ECDHE-ECDSA-CHACHA20-POLY1305:DHE-RSA-AES256-SHA": false,
	} {
		if got := isStrongCipherList(list); got != want {
			t.Errorf("%q: %v, want %v", list, got, want)
		}
	}
}
