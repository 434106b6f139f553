package drivers

import (
	"cmp"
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
	// SQL, if set, must run once before the application starts. The user may run it.
	SQL string `json:"sql,omitempty"`
	// NeedsOneAddress is set if Text names a single node, so that the application cannot survive the loss of that node.
	NeedsOneAddress bool     `json:"needs_one_address"`
	Notes           []string `json:"notes"`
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
	if c.OneAddress {
		out.NeedsOneAddress = t.Route == HostList
		t = t.firstAddress()
	}
	v := newView(t)
	text, textErr := render(c.Name, v)
	bulkURL, bulkErr := render("bulk-url", v)
	if err := errors.Join(textErr, bulkErr); err != nil {
		return out, err
	}
	out.Text = text
	if c.SetsIntervalStyle && t.Pooled && !t.PoolerKeepsIntervalStyle {
		out.SQL = fmt.Sprintf("ALTER ROLE %s SET intervalstyle = iso_8601", quoteDoubled(t.User))
	}
	out.Notes = c.notes(v, out, bulkURL)
	return out, nil
}

// notes returns the costs and limits of a configuration, the gravest first.
func (c Client) notes(v view, out Configuration, bulkURL string) (notes []string) {
	add := func(format string, args ...any) { notes = append(notes, fmt.Sprintf(format, args...)) }
	if out.SQL != "" {
		add("Warning: this PgBouncer discards the IntervalStyle that %s sets, so %[1]s would read intervals as nil and store NULL. "+
			"First run this statement, and give other drivers another user, because some misread that style:\n\n    %s", c.Title, out.SQL)
	}
	if out.NeedsOneAddress {
		add("Warning: %s cannot use a list of hosts, so the application is down whenever %s is. It needs one address that follows the "+
			"primary: set a floating address (pgha help floating-ip), or name a load balancer with --host.", c.Title, v.Hosts())
	}
	if c.ListNote != "" && len(v.Addresses) > 1 {
		add("To get past a failed host in the list, %s needs %s.", c.Title, c.ListNote)
	}
	switch {
	case v.Silence == 0:
	case c.Limit.longestStatement != nil:
		add("%s ends the wait for a failed host, but also fails every statement that takes longer than %.0f s. Remove it for migrations "+
			"and reports. With a floating address it is unnecessary.", c.Limit.option, c.Limit.longestStatement(v.Timers).Seconds())
	default:
		add("%s ends the wait for a failed host, on Linux clients. It also aborts a COPY FROM that is blocked for %.0f s, such as by "+
			"a lock. For bulk loads, use:\n\n    %s", c.Limit.option, v.Silence.Seconds(), bulkURL)
	}
	if v.Pooled {
		add("The pooler resets each session after every transaction. Run migrations and pg_dump through the direct port: pgha help pooler")
	}
	if c.Untested {
		add("This configuration follows the documentation of %s, and has not been tested.", c.Title)
	}
	ca := "Copy the output of pgha cert ca to the client, as " + CAFile + "."
	if v.OwnCertificate {
		ca = "The client needs the server certificate's root CA in the system's or Java's trust store."
	}
	add("%s Put the password into %s.", ca, cmp.Or(c.Password, "the environment variable PGPASSWORD"))
	return notes
}

// URLs are the connection strings that every JSON result with a login has.
type URLs struct {
	// URL has only the parameters that both libpq and pgx know, so it bounds no wait on an open connection.
	URL   string `json:"url"`
	Libpq string `json:"libpq"`
	// JDBC lacks socketTimeout: a script that deploys this string would never see the note that the option ends long statements.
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

func (t Target) firstAddress() Target {
	t.Addresses = t.Addresses[:min(len(t.Addresses), 1)]
	return t
}

func newView(t Target) view { return view{t, TimersFor(t.Profile, t.Route == Floating)} }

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
