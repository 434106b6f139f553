package ldap

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"pgha/api"
)

func validSettings() api.LDAP {
	return api.LDAP{Servers: []string{"ldaps://a.example", "ldaps://[fd00::1]:636"}, BaseDN: "dc=example", Filter: "(uid=$username)",
		BindDN: "cn=pgha,dc=example", BindPassword: "hunter2"}
}

func TestValidate(t *testing.T) {
	if err := validate(validSettings()); err != nil {
		t.Fatal(err)
	}
	for want, change := range map[string]func(*api.LDAP){
		"1 to 5":       func(d *api.LDAP) { d.Servers = nil },
		"write each":   func(d *api.LDAP) { d.Servers[1] = "ldaps://me:hunter2@b" },
		"same scheme":  func(d *api.LDAP) { d.Servers[1] = "ldap://b:636" },
		"and port":     func(d *api.LDAP) { d.Servers[1] = "ldaps://b:3269" },
		"one line":     func(d *api.LDAP) { d.BindPassword += "\nhost all all all trust" },
		"1000 bytes":   func(d *api.LDAP) { d.BindDN = strings.Repeat("x", maxText+1) },
		"--base-dn":    func(d *api.LDAP) { d.BaseDN = "example.com" },
		"single quote": func(d *api.LDAP) { d.Filter = "(uid=)" },
		"LDAP filter":  func(d *api.LDAP) { d.Filter = "(&(uid=$username)" },
		"or neither":   func(d *api.LDAP) { d.BindPassword = "" },
		"PEM":          func(d *api.LDAP) { d.CA = "text" },
	} {
		d := validSettings()
		change(&d)
		if err := validate(d); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("got %v, want %q and no password", err, want)
		}
	}
}

// tokens splits a line by the rules of pg_hba.conf.
func tokens(line string) (out []string) {
	token, quoted := "", false
	for i := 0; i < len(line); i++ {
		switch {
		case quoted && strings.HasPrefix(line[i:], `""`):
			token += `"`
			i++
		case line[i] == '"':
			quoted = !quoted
		case !quoted && strings.ContainsAny(line[i:i+1], " ,#\n"):
			out, token = append(out, token), ""
		default:
			token += line[i : i+1]
		}
	}
	return out
}

func TestTextStaysOneOption(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		const alphabet = `a"", #@\='`
		d := validSettings()
		d.BindPassword = ""
		for range 1 + random.IntN(10) {
			d.BindPassword += string(alphabet[random.IntN(len(alphabet))])
		}
		want := []string{"ldapserver=a.example [fd00::1]", "ldapscheme=ldaps", "ldapport=636", "ldapbasedn=" + d.BaseDN,
			"ldapsearchfilter=" + d.Filter, "ldapbinddn=" + d.BindDN, "ldapbindpasswd=" + d.BindPassword}
		if got := tokens(renderOptions(d, d.Servers)); !slices.Equal(got, want) {
			t.Fatalf("got %q, want %q", got, want)
		}
	}
}

func TestMembersAreOnlyNames(t *testing.T) {
	got := renderMembers([]string{"+group", "/.*", "a\nall", "all", "jane.doe", "pgha_pooler", "replicator"})
	if want := "postgres\n\"+group\"\n\"jane.doe\"\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
