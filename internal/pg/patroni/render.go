package patroni

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"text/template"

	"pgha/assets"
)

// configTemplate is parsed once, because every reconcile pass renders the configuration.
var configTemplate = sync.OnceValues(func() (*template.Template, error) {
	return template.New("patroni.yml.tmpl").Funcs(template.FuncMap{"q": yamlQuote, "tree": yamlBlock}).ParseFS(assets.Templates,
		"patroni.yml.tmpl")
})

// Render returns Patroni's configuration file. It holds the REST API's
// password: write it with mode 0600, owned by OSUser.
func Render(c Config) ([]byte, error) {
	if err := c.validate(); err != nil {
		return nil, fmt.Errorf("render Patroni's configuration: %w", err)
	}
	type certUser struct{ Key, User string }
	data := struct {
		Config
		RESTAddr, PostgresAddr, PGPass, Superuser string
		CertUsers                                 []certUser
		HBA, Ident                                []string
		DCS, Parameters, Tags, Restrictions       map[string]any
	}{
		Config:       c,
		RESTAddr:     hostPort(c.Addr, c.Ports.Patroni),
		PostgresAddr: hostPort(c.Addr, c.Ports.Postgres),
		PGPass:       filepath.Join(c.SocketDir, ".pgpass"),
		Superuser:    Superuser,
		CertUsers:    []certUser{{"replication", ReplicationUser}, {"rewind", RewindUser}},
		HBA:          PGHBA(c),
		Ident:        PGIdent(c),
		DCS:          bootstrapDCS(c),
		Parameters:   c.localParameters(),
		Tags:         c.Tags.toMap(),
		Restrictions: c.restrictions(),
	}
	t, err := configTemplate()
	if err != nil {
		return nil, fmt.Errorf("read the template of Patroni's configuration: %w", err)
	}
	var out bytes.Buffer
	if err := t.Execute(&out, data); err != nil {
		return nil, fmt.Errorf("render Patroni's configuration: %w", err)
	}
	return out.Bytes(), nil
}

func (t Tags) toMap() map[string]any {
	out := map[string]any{}
	for name, on := range map[string]bool{
		"nofailover": t.NoFailover, "noloadbalance": t.NoLoadBalance, "nosync": t.NoSync, "clonefrom": t.CloneFrom,
	} {
		if on {
			out[name] = true
		}
	}
	return out
}

// yamlQuote returns s as a scalar that every YAML version reads as a string, unlike a bare "on" or "1:20".
func yamlQuote(s string) (string, error) {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(s); err != nil {
		return "", fmt.Errorf("quote %q: %w", s, err)
	}
	return strings.TrimSpace(b.String()), nil
}

var plainKey = regexp.MustCompile(`^[a-z][a-z_]{2,}$`)

// yamlKey quotes k unless every YAML version reads it as a string; a node may
// be called "off" or "7".
func yamlKey(k string) (string, error) {
	switch k {
	case "yes", "off", "true", "false", "null":
	default:
		if plainKey.MatchString(k) {
			return k, nil
		}
	}
	return yamlQuote(k)
}

// yamlBlock returns m as a YAML block with the given indent and sorted keys. It starts with a line break.
func yamlBlock(indent int, m map[string]any) (string, error) {
	var b strings.Builder
	for _, k := range slices.Sorted(maps.Keys(m)) {
		key, err := yamlKey(k)
		if err != nil {
			return "", err
		}
		fmt.Fprintf(&b, "\n%s%s:", strings.Repeat(" ", indent), key)
		switch v := m[k].(type) {
		case map[string]any:
			if len(v) == 0 {
				b.WriteString(" {}")
				continue
			}
			sub, err := yamlBlock(indent+2, v)
			if err != nil {
				return "", err
			}
			b.WriteString(sub)
		case string:
			s, err := yamlQuote(v)
			if err != nil {
				return "", err
			}
			b.WriteString(" " + s)
		case int, bool:
			fmt.Fprintf(&b, " %v", v)
		default:
			return "", fmt.Errorf("render %s: unsupported type %T", k, v)
		}
	}
	return b.String(), nil
}
