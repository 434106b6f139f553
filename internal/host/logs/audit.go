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

// PostgreSQL and PgBouncer do not see a client's address, but that of the HAProxy which the client has used, possibly on another node.
// So besides logins and statements, each node reports routes from HAProxy's log: a route names the client behind a source address and
// port. An AuditTrail joins the records of all nodes.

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
	// routeLead dates a route back, so that it precedes its login even if the clocks of two nodes differ. It is too short to reach
	// the previous connection from the same port, because the kernel reuses a port only after a second.
	routeLead = 500 * time.Millisecond
	// maxLoginDelay exceeds the time that PostgreSQL and PgBouncer allow for a login.
	maxLoginDelay = 2 * time.Minute
)

var (
	// routePattern matches the client, the frontend, the source and the Unix time in milliseconds of a line in HAProxy's log.
	routePattern = regexp.MustCompile(`^(\S+):\d+ \[\S+\] (\S+) .* from (\S+:\d+) at (\d+)$`)
	// poolerPattern matches the time, the database, the user, the source and the message of a line about a client.
	poolerPattern      = regexp.MustCompile(`(?s)^(\S+ \S+ \S+) \[\d+\] [A-Z]+ C-\w+: (.*)/(.*)@(127\.0\.0\.\d+:\d+) (.*)$`)
	importEventPattern = regexp.MustCompile(`^import(-finish|-abort)? `)
	// refusalPattern matches the errors that end a connection before it has become a session.
	refusalPattern = regexp.MustCompile(`(?i)authentication|pg_hba\.conf|does not exist|not permitted to log in|permission denied for database|` +
		`too many c|connection slots|client certificate|not currently accepting|login|no such (user|database)|SSL required|startup parameter`)
	// ownUsers are pgha's users. Their logins are omitted, because they occur every few seconds.
	ownUsers = []string{"pgha_monitor", "pgha_probe", "pgha_pooler", "pgha_console"}
)

func noRecords() []Record { return nil }

// auditReaders returns a reader for each log with audit records. The first is daemon, the reader of pgha's own log, which it modifies
// to pass its records through auditChanges.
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
		isImport := kind == "operation" && importEventPattern.MatchString(r.Msg)
		isChange := kind == "config" || kind == "secrets" || isImport
		isByOperator := actor != nil && actor != Pgha
		if isChange && isByOperator {
			records[i] = Record{Time: r.Time, Component: Audit, Msg: r.Msg,
				Fields: map[string]any{FieldEvent: eventChange, FieldClient: actor, FieldUser: "postgres", FieldDatabase: ""}}
		}
	}
	return records
}

// rotatedFiles returns a function that lists a log and its rotated predecessors, oldest first.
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
	client, frontend, source := strings.TrimPrefix(m[1], "::ffff:"), m[2], m[3]
	if frontend == "fe_pool" { // through which PgBouncer reaches the primary
		client = poolerClient
	}
	ms, _ := strconv.ParseInt(m[4], 10, 64) // the pattern admits only digits
	return []Record{{Time: time.UnixMilli(ms).Add(-routeLead), Component: Audit,
		Fields: map[string]any{FieldEvent: eventRoute, FieldClient: client, fieldSource: source}}}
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

// parsePoolerLogin returns the record of a login or a failed login in PgBouncer's log, and nothing for other messages.
func parsePoolerLogin(line []byte) []Record {
	m := poolerPattern.FindStringSubmatch(strings.ToValidUTF8(string(line), "\uFFFD"))
	if m == nil {
		return nil
	}
	at, _ := time.ParseInLocation("2006-01-02 15:04:05.000 MST", m[1], time.Local) // a zero time sorts first
	database, user := m[2], m[3]
	source, message := m[4], m[5]
	r := Record{Time: at, Component: Audit, Fields: map[string]any{FieldDatabase: database, FieldUser: user, fieldSource: source}}
	// PgBouncer writes DATABASE/USER@SOURCE without quotes, and the source is a loopback address. A second one may be part of a name.
	nameImitatesSource := bytes.Count(line, []byte("@127.0.0.")) > 1
	// PgBouncer writes (nodb) until the client has named a database, and (nouser) until it has found the client's user.
	awaitsUserLookup := user == "(nouser)" && database != "(nodb)"
	hasClientLeft := strings.HasPrefix(message, "closing because: client ")
	reason, isError := strings.CutPrefix(message, "pooler error: ")
	switch {
	case nameImitatesSource: // the line can be split in several ways, so no field is certain
		r.Level, r.Msg = slog.LevelWarn, m[0]
		r.Fields = map[string]any{FieldEvent: eventUnclear, FieldClient: "unknown", FieldUser: "", FieldDatabase: ""}
	case awaitsUserLookup && hasClientLeft:
		r.Level, r.Msg, r.Fields[FieldEvent] = slog.LevelWarn, "the client left before the pooler could look up its user", eventFailed
	case isError && refusalPattern.MatchString(reason):
		r.Level, r.Msg, r.Fields[FieldEvent] = slog.LevelWarn, reason, eventFailed
	case strings.HasPrefix(message, "login attempt: ") && !slices.Contains(ownUsers, user): // logged before the password is checked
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

// forgetUnused deletes the routes and sessions that none of the last MaxLines records has used. The logs do not record the end of a
// session, so a trail that follows them would otherwise grow forever. The limit is MaxLines because a command that starts
// now reads no more lines of a log than that, and would not know the clients of older sessions either.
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
	if _, hasSource := r.Fields[fieldSource].(string); !hasSource {
		return r, true // from the daemon's log, which names the client itself
	}
	conn := connectionOf(r)
	if r.Fields[FieldEvent] == eventRoute {
		t.routes[conn.routeKey] = knownClient{name: fmt.Sprint(r.Fields[FieldClient]), at: r.Time, lastUse: t.added}
		return r, false
	}
	if isStatement(r) && r.Fields[fieldID] == nil { // only pgha 0.4.0 sends no ID, and it does not hide passwords
		r.Msg = redactor{}.hide(r.Msg)
	}
	client := t.resolveClient(r, conn)
	r.Fields[FieldClient] = client
	delete(r.Fields, fieldSource)
	r.line = nil // the original line has the old fields
	// PgBouncer has logged the logins of its clients, so its own logins at PostgreSQL are omitted.
	isPoolersLogin := client == poolerClient && !isStatement(r)
	return r, !isPoolersLogin
}

func isStatement(r Record) bool {
	return r.Fields[FieldEvent] == eventSQL || r.Fields[FieldEvent] == eventFailedSQL
}

// connection is the connection to a server that a record is about.
type connection struct {
	host       string // the source without its port; "" for a Unix socket
	isToPooler bool
	routeKey   string // in AuditTrail.routes
	sessionKey string // in AuditTrail.sessions
}

func connectionOf(r Record) connection {
	source, _ := r.Fields[fieldSource].(string)
	conn := connection{host: source[:max(0, strings.LastIndex(source, ":"))], routeKey: source}
	// HAProxy reaches PgBouncer over loopback. PostgreSQL can have clients there too, but only its records have a process ID.
	conn.isToPooler = strings.HasPrefix(conn.host, "127.") && r.Fields["pid"] == nil
	if conn.isToPooler {
		conn.routeKey = r.Node + " " + source // all nodes have the same loopback addresses
	}
	conn.sessionKey = fmt.Sprint(r.Node, conn.routeKey, r.Fields["pid"])
	return conn
}

// resolveClient returns the client of a login or a statement. A login starts a session, whose statements get the same client.
func (t *AuditTrail) resolveClient(r Record, conn connection) string {
	if session, isKnown := t.sessions[conn.sessionKey]; isKnown && isStatement(r) {
		t.sessions[conn.sessionKey] = knownClient{name: session.name, lastUse: t.added}
		return session.name
	}
	client := t.clientBehind(conn, r.Time)
	if r.Fields[FieldEvent] == eventLogin {
		t.sessions[conn.sessionKey] = knownClient{name: client, lastUse: t.added}
	}
	return client
}

// clientBehind returns the client of the connection's route, if that is recent at the given time, or else describes the source.
func (t *AuditTrail) clientBehind(conn connection, at time.Time) string {
	if route, isKnown := t.routes[conn.routeKey]; isKnown && at.Sub(route.at) < maxLoginDelay {
		return route.name
	}
	mayBeHAProxy := conn.isToPooler || slices.Contains(t.Proxies, conn.host)
	if mayBeHAProxy { // without a route, a client on that host looks the same as one that its HAProxy has forwarded
		return "on or through " + conn.host
	}
	return cmp.Or(conn.host, localClient)
}
