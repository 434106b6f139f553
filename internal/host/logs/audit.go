package logs

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A server sees the address of the HAProxy that a client has used, which may run on another node. So each node reports routes, from
// HAProxy's log, beside the logins and statements, and an AuditTrail joins the records of all nodes.

// The fields of audit records.
const (
	FieldEvent    = "event"
	FieldClient   = "client"
	FieldUser     = "user"
	FieldDatabase = "database"
	fieldSource   = "source" // the address and port that the server saw
)

// The events of audit records.
const (
	eventRoute  = "route"
	eventLogin  = "login"
	eventFailed = "failed login"
	eventSQL    = "statement"
)

const (
	localClient  = "[local]"
	poolerClient = "pooler"
	// routeLead dates a route back, so that it precedes its login even if the clocks of two nodes differ. The kernel reuses a port only
	// after a second.
	routeLead = 500 * time.Millisecond
	// maxLoginDelay exceeds the time that PostgreSQL and PgBouncer allow for a login.
	maxLoginDelay = 2 * time.Minute
)

var (
	routePattern = regexp.MustCompile(`^(\S+):\d+ \[\S+\] (\S+) .* from (\S+:\d+) at (\d+)$`)
	// poolerPattern matches the time, the database, the user, the source and the message of a line about a client.
	poolerPattern = regexp.MustCompile(`^(\S+ \S+ \S+) \[\d+\] [A-Z]+ C-\w+: (.*?)/(.*?)@(127\.0\.0\.\d+:\d+) (.*)$`)
	// sessionPattern matches fieldSession. The user's name may be a mail address.
	sessionPattern = regexp.MustCompile(`^([^/]*)@([^/]*)/(.*) \S+$`)
	// refusalPattern matches the errors that end a connection before it has become a session.
	refusalPattern = regexp.MustCompile(`(?i)authentication|pg_hba\.conf|does not exist|not permitted to log in|permission denied for database|` +
		`too many c|connection slots|client certificate|not currently accepting|login|no such (user|database)|SSL required|startup parameter`)
	statementPattern = regexp.MustCompile(`^(statement|execute [^:]*): `)
	// ownUsers log in every few seconds.
	ownUsers = []string{"pgha_monitor", "pgha_probe", "pgha_pooler", "pgha_console"}
)

func (f Files) auditReaders(daemon *logReader, parser *postgresParser) []*logReader {
	none := func() []Record { return nil }
	return []*logReader{
		daemon,
		{list: rotatedFiles(f.HAProxy), feed: parseRoute, flush: none},
		{list: rotatedFiles(f.Pooler), feed: parsePoolerLogin, flush: none},
		{
			list: f.postgresFiles, feed: func(line []byte) []Record { return auditPostgres(parser.feed(line)) },
			flush: func() []Record { return auditPostgres(parser.flush()) },
		},
	}
}

func rotatedFiles(path string) func() ([]string, error) {
	return func() ([]string, error) {
		paths, err := filepath.Glob(path + ".[1-9]")
		slices.Reverse(paths)
		return append(paths, path), err
	}
}

func parseRoute(line []byte) []Record {
	m := routePattern.FindStringSubmatch(string(line))
	if m == nil {
		return nil
	}
	client := strings.TrimPrefix(m[1], "::ffff:")
	if m[2] == "fe_pool" {
		client = poolerClient
	}
	ms, _ := strconv.ParseInt(m[4], 10, 64) // the pattern admits only digits
	return []Record{{Time: time.UnixMilli(ms).Add(-routeLead), Component: Audit,
		Fields: map[string]any{FieldEvent: eventRoute, FieldClient: client, fieldSource: m[3]}}}
}

func parsePoolerLogin(line []byte) []Record {
	m := poolerPattern.FindStringSubmatch(strings.ToValidUTF8(string(line), "\uFFFD"))
	if m == nil {
		return nil
	}
	at, _ := time.ParseInLocation("2006-01-02 15:04:05.000 MST", m[1], time.Local) // a zero time sorts first
	r := Record{Time: at, Component: Audit, Fields: map[string]any{FieldDatabase: m[2], FieldUser: m[3], fieldSource: m[4]}}
	reason, refused := strings.CutPrefix(m[5], "pooler error: ")
	switch {
	case m[3] == "(nouser)" && m[2] != "(nodb)" && strings.HasPrefix(m[5], "closing because: client "):
		r.Level, r.Msg, r.Fields[FieldEvent] = slog.LevelWarn, "the client left before the pooler could look up its user", eventFailed
	case refused && refusalPattern.MatchString(reason):
		r.Level, r.Msg, r.Fields[FieldEvent] = slog.LevelWarn, reason, eventFailed
	case strings.HasPrefix(m[5], "login attempt: ") && !slices.Contains(ownUsers, m[3]):
		r.Msg, r.Fields[FieldEvent] = "at the pooler, unless a failure follows", eventLogin
	default:
		return nil
	}
	return []Record{r}
}

// auditPostgres keeps the logins, the refusals and the logged statements among PostgreSQL's records.
func auditPostgres(records []Record) (out []Record) {
	for _, r := range records {
		m := sessionPattern.FindStringSubmatch(fmt.Sprint(r.Fields[fieldSession]))
		if m == nil {
			m = make([]string, 4) // the names were chosen to confuse the pattern, but the source is known
		}
		a := Record{Time: r.Time, Component: Audit,
			Fields: map[string]any{FieldUser: m[1], FieldDatabase: m[2], fieldSource: r.source, "pid": r.Fields["pid"]}}
		statement := statementPattern.FindString(r.Msg)
		switch {
		case r.Fields[fieldSession] == nil, r.source == "" && (statement == "" || strings.HasPrefix(m[3], Pgha)): // pgha's own socket
			continue
		case r.Fields[fieldSeverity] == "FATAL" && (refusalPattern.MatchString(r.Msg) || m[3] == "[unknown]"),
			strings.Contains(r.Msg, "/[unknown] FATAL:  "): // a name imitates the severity
			a.Level, a.Msg, a.Fields[FieldEvent] = slog.LevelWarn, r.Msg, eventFailed
		case slices.Contains(ownUsers, m[1]):
			continue
		case strings.Contains(r.Msg, "connection authorized: "):
			a.Fields[FieldEvent] = eventLogin
		case statement != "":
			a.Msg, a.Fields[FieldEvent] = r.Msg[len(statement):], eventSQL
			a.Fields["application"] = m[3]
		default:
			continue
		}
		out = append(out, a)
	}
	return out
}

// AuditTrail finds the clients of audit records. The zero value is ready.
type AuditTrail struct {
	// Proxies are the data nodes' addresses.
	Proxies  []string
	routes   map[string]knownClient // by source
	sessions map[string]knownClient // by node, source and process
	added    int                    // the number of records so far
}

// knownClient is the client of a route or a session.
type knownClient struct {
	name    string
	at      time.Time // of the route
	lastUse int       // a value of AuditTrail.added
}

// forgetUnused bounds the memory of a trail that follows the logs, which do not record the end of a session. It keeps what a new
// trail would learn from its backlog.
func (t *AuditTrail) forgetUnused() {
	isUnused := func(_ string, c knownClient) bool { return t.added-c.lastUse > MaxLines }
	maps.DeleteFunc(t.routes, isUnused)
	maps.DeleteFunc(t.sessions, isUnused)
}

// Add takes the records of all nodes in the order of time. It returns a record with its client, or false if it is not for display.
func (t *AuditTrail) Add(r Record) (Record, bool) {
	if t.routes == nil {
		t.routes, t.sessions = map[string]knownClient{}, map[string]knownClient{}
	}
	t.added++
	if t.added%MaxLines == 0 {
		t.forgetUnused()
	}
	source, ok := r.Fields[fieldSource].(string)
	if !ok {
		return r, true // from the daemon's log
	}
	host := source[:max(0, strings.LastIndex(source, ":"))]
	isPooled := strings.HasPrefix(host, "127.") && r.Fields["pid"] == nil
	if isPooled {
		source = r.Node + " " + source
	}
	if r.Fields[FieldEvent] == eventRoute {
		t.routes[source] = knownClient{name: fmt.Sprint(r.Fields[FieldClient]), at: r.Time, lastUse: t.added}
		return r, false
	}
	session := fmt.Sprint(r.Node, source, r.Fields["pid"])
	route, routed := t.routes[source]
	login, loggedIn := t.sessions[session]
	inSession := loggedIn && r.Fields[FieldEvent] == eventSQL
	client := cmp.Or(host, localClient)
	switch {
	case inSession:
		client = login.name
	case routed && r.Time.Sub(route.at) < maxLoginDelay:
		client = route.name
	case isPooled || slices.Contains(t.Proxies, host):
		client = "on or through " + host
	}
	if r.Fields[FieldEvent] == eventLogin || inSession {
		t.sessions[session] = knownClient{name: client, lastUse: t.added}
	}
	r.line, r.Fields[FieldClient] = nil, client
	delete(r.Fields, fieldSource)
	return r, client != poolerClient || r.Fields[FieldEvent] == eventSQL // the pooler has logged its own clients
}
