package logs

import (
	"bytes"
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
	FieldError    = "error"  // of a failed statement
	FieldPart     = "part"   // of a very long statement, from 1
	fieldID       = "id"     // shared by the records of one statement
	fieldSource   = "source" // the address and port that the server saw
)

// The events of audit records.
const (
	eventRoute     = "route"
	eventLogin     = "login"
	eventFailed    = "failed login"
	eventSQL       = "statement"
	eventFailedSQL = "failed statement"
	eventUnclear   = "unclear login"
	eventChange    = "operation"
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
	poolerPattern      = regexp.MustCompile(`(?s)^(\S+ \S+ \S+) \[\d+\] [A-Z]+ C-\w+: (.*)/(.*)@(127\.0\.0\.\d+:\d+) (.*)$`)
	importEventPattern = regexp.MustCompile(`^import(-finish|-abort)? `)
	// refusalPattern matches the errors that end a connection before it has become a session.
	refusalPattern = regexp.MustCompile(`(?i)authentication|pg_hba\.conf|does not exist|not permitted to log in|permission denied for database|` +
		`too many c|connection slots|client certificate|not currently accepting|login|no such (user|database)|SSL required|startup parameter`)
	// ownUsers log in every few seconds.
	ownUsers = []string{"pgha_monitor", "pgha_probe", "pgha_pooler", "pgha_console"}
)

func noRecords() []Record { return nil }

func (f Files) auditReaders(daemon *logReader) []*logReader {
	parse := daemon.feed
	daemon.feed = func(line []byte) []Record { return auditChanges(parse(line)) }
	pooler := &poolerParser{}
	return []*logReader{
		daemon,
		{list: rotatedFiles(f.HAProxy), feed: parseRoute, flush: noRecords},
		{list: rotatedFiles(f.Pooler), feed: pooler.feed, flush: pooler.flush},
		f.textAuditReader(),
		f.csvAuditReader(),
	}
}

// auditChanges turns the daemon's events about users, databases, extensions and settings into audit records.
func auditChanges(records []Record) []Record {
	for i, r := range records {
		kind, actor := r.Fields["event"], r.Fields["actor"]
		isChange := kind == "config" || kind == "secrets" || kind == "operation" && importEventPattern.MatchString(r.Msg)
		if isChange && actor != nil && actor != Pgha {
			records[i] = Record{Time: r.Time, Component: Audit, Msg: r.Msg,
				Fields: map[string]any{FieldEvent: eventChange, FieldClient: actor, FieldUser: "postgres", FieldDatabase: ""}}
		}
	}
	return records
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

// poolerParser joins the lines of a message. PgBouncer writes a tab after each line break in a name.
type poolerParser struct{ pending []byte }

func (p *poolerParser) feed(line []byte) (done []Record) {
	rest, continues := bytes.CutPrefix(line, []byte("\t"))
	if continues {
		p.pending = append(p.pending, '\n')
	} else {
		done = p.flush()
	}
	p.pending = append(p.pending, rest...)
	return done
}

func (p *poolerParser) flush() []Record {
	done := parsePoolerLogin(p.pending)
	p.pending = p.pending[:0]
	return done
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
	case bytes.Count(line, []byte("@127.0.0.")) > 1: // a name imitates the address, so no field is certain
		r.Level, r.Msg = slog.LevelWarn, m[0]
		r.Fields = map[string]any{FieldEvent: eventUnclear, FieldClient: "unknown", FieldUser: "", FieldDatabase: ""}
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
	isStatement := r.Fields[FieldEvent] == eventSQL || r.Fields[FieldEvent] == eventFailedSQL
	if isStatement && r.Fields[fieldID] == nil { // a node with pgha 0.4.0 sends the passwords
		r.Msg = redactor{}.hide(r.Msg)
	}
	inSession := loggedIn && isStatement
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
	return r, client != poolerClient || isStatement // the pooler has logged its own clients
}
