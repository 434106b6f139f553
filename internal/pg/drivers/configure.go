package drivers

import (
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"text/template"
	"time"
)

// Configuration is what a user pastes into an application, and what the user must know about it.
type Configuration struct {
	Name string `json:"name"`
	Text string `json:"configuration"`
	// Fields repeats Text for scripts, if that consists of separate fields.
	Fields Fields `json:"fields,omitzero"`
	// SQL, if set, must run once before the application starts. The user may run it.
	SQL string `json:"sql,omitempty"`
	// Sysctls, as NAME=VALUE, belong on the client's host. They set the TCP timers that Text cannot.
	Sysctls []string `json:"sysctls,omitempty"`
	// NeedsOneAddress is set if Text names a single node, so that the application cannot survive the loss of that node.
	NeedsOneAddress bool     `json:"needs_one_address"`
	Notes           []string `json:"notes"`
}

// Fields are what the installer of a packaged application asks for, besides the password.
type Fields struct {
	Host        string `json:"host"`
	Port        string `json:"port"`
	Database    string `json:"database"`
	User        string `json:"user"`
	SSLMode     string `json:"sslmode"`
	SSLRootCert string `json:"sslrootcert"`
}

// Names returns the names of all clients.
func Names() (names []string) {
	for _, c := range Clients {
		names = append(names, c.Name)
	}
	return names
}

// Find returns the client with a name.
func Find(name string) (Client, error) {
	for _, c := range Clients {
		if strings.EqualFold(c.Name, name) {
			return c, nil
		}
	}
	return Client{}, fmt.Errorf("there is no client %q: choose one of %s", name, strings.Join(Names(), ", "))
}

// Configure returns the client's configuration for a target.
func (c Client) Configure(t Target) (Configuration, error) {
	out := Configuration{Name: c.Name}
	if err := c.CheckVariant(t.Variant); err != nil {
		return out, err
	}
	if c.OneAddress {
		out.NeedsOneAddress = t.Route == HostList
		t = t.firstAddress()
	}
	if c.UnknownDriver {
		t = t.pastPooler()
		out.Fields = newView(t).Fields()
	}
	v := newView(t)
	text, err := render(c.Name, v)
	if err != nil {
		return out, err
	}
	out.Text = text
	switch {
	case c.SetsIntervalStyle && t.Pooled && !t.PoolerKeepsIntervalStyle:
		out.SQL = fmt.Sprintf("ALTER ROLE %s SET intervalstyle = iso_8601", quoteDoubled(t.User))
	case t.ReplyTimeout > 0 && t.RejectsOptions:
		out.SQL = fmt.Sprintf("ALTER ROLE %s IN DATABASE %s SET statement_timeout = %d",
			quoteDoubled(t.User), quoteDoubled(t.Database), t.statementTimeout().Milliseconds())
	}
	out.Sysctls = c.sysctls(v)
	out.Notes = c.notes(v, out)
	return out, nil
}

// sysctls returns the settings of the client's host for the timers that the configuration lacks.
func (c Client) sysctls(v view) (settings []string) {
	if v.ReplyTimeout > 0 {
		return nil
	}
	if v.Silence > 0 && (c.UserTimeoutOption == "" || v.Batch) {
		settings = append(settings, fmt.Sprintf("net.ipv4.tcp_retries2=%d", v.Host.Retries))
	}
	if c.HostKeepAlive {
		settings = append(settings,
			fmt.Sprintf("net.ipv4.tcp_keepalive_time=%.0f", v.Host.KeepAlive.Idle.Seconds()),
			fmt.Sprintf("net.ipv4.tcp_keepalive_intvl=%.0f", v.Host.KeepAlive.Interval.Seconds()),
			fmt.Sprintf("net.ipv4.tcp_keepalive_probes=%d", v.Host.KeepAlive.Count))
	}
	return settings
}

// URLs are the connection strings that every JSON result with a login has.
type URLs struct {
	// URL has only the parameters that both libpq and pgx know, so it bounds no wait on an open connection.
	URL   string `json:"url"`
	Libpq string `json:"libpq"`
	// JDBC never has socketTimeout: a script that deploys this string would never see the note that the option ends long statements.
	JDBC string `json:"jdbc"`
	// NodePostgres names a single node, because that driver accepts only one address.
	NodePostgres string `json:"node_postgres"`
}

// URLs returns the connection strings for the target.
func (t Target) URLs() (URLs, error) {
	var errs []error
	format := func(name string, t Target) string {
		text, err := render(name, newView(t))
		errs = append(errs, err)
		return text
	}
	urls := URLs{URL: format("portable-url", t), Libpq: format("libpq", t), JDBC: format("jdbc-unlimited", t)}
	if len(t.Addresses) > 0 {
		urls.NodePostgres = format("base-url", t.firstAddress())
	}
	return urls, errors.Join(errs...)
}

// URLWithCA returns a short URL for a client that has the cluster's CA at this path.
func (t Target) URLWithCA(path string) (string, error) {
	v := newView(t)
	v.caPath = path
	return render("portable-url", v)
}

func (t Target) firstAddress() Target {
	t.Addresses = t.Addresses[:min(len(t.Addresses), 1)]
	return t
}

func newView(t Target) view {
	return view{Target: t, Timers: TimersFor(t.Profile, t.Route == Floating)}
}

//go:embed clients.tmpl
var templateText string

var templates = sync.OnceValues(func() (*template.Template, error) {
	return template.New("clients").Funcs(template.FuncMap{
		"escape": escape, "quote": quote, "quoteDoubled": quoteDoubled,
		"seconds": func(d time.Duration) int { return int(d.Seconds()) },
	}).Parse(templateText)
})

func render(name string, v view) (string, error) {
	var out strings.Builder
	all, err := templates()
	if err == nil {
		err = all.ExecuteTemplate(&out, name, v)
	}
	if err != nil {
		return "", fmt.Errorf("write the configuration %s: %w", name, err)
	}
	return out.String(), nil
}

// quote returns a string literal of Python, JavaScript and YAML. It escapes "<", with which a tag would begin in Rails's database.yml.
func quote(text string) (string, error) {
	literal, err := json.Marshal(text)
	return string(literal), err
}

// quoteDoubled returns an identifier of SQL, or a value of a .NET connection string.
func quoteDoubled(text string) string { return `"` + strings.ReplaceAll(text, `"`, `""`) + `"` }
