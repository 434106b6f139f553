package haproxy

import (
	"bytes"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"time"

	"pgha/internal/base/fsx"
)

// Runtime is a client for the newest worker of a running HAProxy. It cannot reach sessions that old workers still carry after a
// reload. It is safe for concurrent use.
type Runtime struct{ Socket string }

// defaultTimeout bounds a command whose context has no deadline.
const defaultTimeout = 10 * time.Second

const maxResponseSize = 16 << 20

func sendCommand(ctx context.Context, socket, cmd string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, defaultTimeout)
	defer cancel()
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: socket, Net: "unix"})
	if err != nil {
		return "", fmt.Errorf("connect to HAProxy: %w", err)
	}
	defer func() { _ = conn.Close() }()
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })
	defer stop()
	if _, err := io.WriteString(conn, cmd+"\n"); err != nil {
		return "", fmt.Errorf("send to HAProxy: %w", errors.Join(ctx.Err(), err))
	}
	// The master keeps the connection open until the client closes its side.
	if err := conn.CloseWrite(); err != nil {
		return "", fmt.Errorf("send to HAProxy: %w", err)
	}
	var out bytes.Buffer
	if _, err := io.Copy(&out, io.LimitReader(conn, maxResponseSize)); err != nil {
		return "", fmt.Errorf("read HAProxy's response: %w", errors.Join(ctx.Err(), err))
	}
	return strings.TrimSpace(out.String()), nil
}

// ErrNoServer means that a server is not in HAProxy's running configuration.
var ErrNoServer = errors.New("no such server")

// exec runs a command. It succeeds if the response is empty or contains any of successTexts.
func (r Runtime) exec(ctx context.Context, cmd string, successTexts ...string) error {
	response, err := sendCommand(ctx, r.Socket, cmd)
	if err != nil {
		return err
	}
	if response == "" {
		return nil
	}
	for _, f := range successTexts {
		if strings.Contains(response, f) {
			return nil
		}
	}
	if strings.Contains(response, "No such server") {
		return fmt.Errorf("haproxy refused: %w", ErrNoServer)
	}
	return fmt.Errorf("haproxy refused: %s", strings.Join(strings.Fields(response), " "))
}

func serverRef(backend, server string) (string, error) {
	if !namePattern.MatchString(backend) || !namePattern.MatchString(server) {
		return "", fmt.Errorf("backend name %q or server name %q is not valid", backend, server)
	}
	return backend + "/" + server, nil
}

// RouteWrites stops routing new read-write sessions to others, and routes them to owner if its gate is open. Later checks may
// override that. On ErrNoServer, the servers that HAProxy knows were still updated.
func (r Runtime) RouteWrites(ctx context.Context, owner string, open bool, others []string) error {
	var commands []string
	add := func(name, health string) error {
		t, err := serverRef(BackendPrimary, name)
		commands = append(commands, "set server "+t+" health "+health)
		return err
	}
	var errs []error
	for _, name := range others { // first, so that two are never up
		errs = append(errs, add(name, "down"))
	}
	if open {
		errs = append(errs, add(owner, "up"))
	}
	err := errors.Join(errs...)
	if err == nil && len(commands) > 0 {
		err = r.exec(ctx, strings.Join(commands, "; "))
	}
	if err != nil {
		return fmt.Errorf("route new sessions to the primary: %w", err)
	}
	return nil
}

// RemoveReplica marks a promoted replica as down for read-only sessions. Until its health checks fail, HAProxy would send new
// sessions there, and then close them.
func (r Runtime) RemoveReplica(ctx context.Context, name string) error {
	server, err := serverRef(BackendReadOnly, name)
	if err == nil {
		err = r.exec(ctx, "set server "+server+" health down")
	}
	if err != nil {
		return fmt.Errorf("route read-only sessions away from the primary: %w", err)
	}
	return nil
}

// ShutdownSessions closes all sessions to a server.
func (r Runtime) ShutdownSessions(ctx context.Context, backend, server string) error {
	t, err := serverRef(backend, server)
	if err == nil {
		err = r.exec(ctx, "shutdown sessions server "+t)
	}
	if err != nil {
		return fmt.Errorf("close the sessions to a server: %w", err)
	}
	return nil
}

// SetCert replaces the certificate loaded from path in all binds and servers, without a reload. An invalid pem changes
// nothing. The caller must also write the file, for the next reload.
//
// Use Master.Reload to replace a CA file. HAProxy 2.6 can crash if both a certificate and a CA file that health checks use
// are replaced at runtime.
func (r Runtime) SetCert(ctx context.Context, path string, pem []byte) error {
	if !pathPattern.MatchString(path) {
		return fmt.Errorf("replace a certificate in HAProxy: %q is not a valid certificate path", path)
	}
	// An empty line would end the payload.
	var lines []string
	for line := range strings.Lines(string(pem)) {
		if line = strings.TrimSpace(line); line != "" {
			lines = append(lines, line)
		}
	}
	set := fmt.Sprintf("set ssl cert %s <<\n%s\n", path, strings.Join(lines, "\n"))
	if err := r.exec(ctx, set, "ransaction created", "ransaction updated"); err != nil {
		return fmt.Errorf("replace %s in HAProxy: %w", path, err)
	}
	if err := r.exec(ctx, "commit ssl cert "+path, "Success!"); err != nil {
		_, abort := sendCommand(ctx, r.Socket, "abort ssl cert "+path)
		return fmt.Errorf("replace %s in HAProxy: %w", path, errors.Join(err, abort))
	}
	return nil
}

// SaveState writes the server states to Config.StateFile for the next worker; call it before a reload. servers is the list after
// the reload. New servers are saved as down until checked, or HAProxy would see a second primary and reject clients. The file is
// world-readable; it holds addresses and states.
func (r Runtime) SaveState(ctx context.Context, stateFile string, servers []Server) error {
	states, err := sendCommand(ctx, r.Socket, "show servers state")
	if err != nil {
		return fmt.Errorf("save the states of HAProxy's servers: %w", err)
	}
	known := map[string]bool{}
	for line := range strings.Lines(states) {
		if f := strings.Fields(line); len(f) > 3 && f[1] == BackendPrimary {
			known[f[3]] = true
		}
	}
	for _, s := range servers {
		if !known[s.Name] {
			// Management guide, "show servers state", version 1: down, without a check yet.
			states += fmt.Sprintf("\n0 %s 0 %s %s 0 0 1 1 0 1 0 0 6 0 0 0 - %d - 1 0 - - 0", BackendPrimary, s.Name, s.Addr, s.Postgres)
		}
	}
	if err := fsx.WriteFile(stateFile, []byte(states+"\n"), 0o644, fsx.KeepOwner, fsx.KeepOwner); err != nil {
		return fmt.Errorf("save the states of HAProxy's servers: %w", err)
	}
	return nil
}

// Info returns the fields of "show info", such as "CurrConns" and "Uptime_sec".
func (r Runtime) Info(ctx context.Context) (map[string]string, error) {
	response, err := sendCommand(ctx, r.Socket, "show info")
	if err != nil {
		return nil, fmt.Errorf("read HAProxy's information: %w", err)
	}
	info := map[string]string{}
	for line := range strings.Lines(response) {
		if k, v, ok := strings.Cut(line, ":"); ok {
			info[k] = strings.TrimSpace(v)
		}
	}
	return info, nil
}

// ServerStat is the state of a server in a backend.
type ServerStat struct {
	Backend, Server string
	Status          string // "UP", "UP 1/2", "DOWN", "MAINT", "DRAIN", ...
	Up              bool
	Addr            string
	CheckStatus     string // "L7OK", "L4CON", "L6RSP", ...; empty before the first check, and in BackendReadWrite
	CheckCode       int    // HTTP status of the last check, 0 when none
	CheckDuration   time.Duration
	CheckMessage    string        // reason for the last failed check, if reported
	LastChange      time.Duration // since the status changed
	Queue           int           // sessions waiting
	Sessions        int           // current sessions
	SessionsTotal   uint64
	BytesIn         uint64 // from clients
	BytesOut        uint64
	ConnectErrors   uint64
}

// ProxyStat holds the totals of a frontend or backend.
type ProxyStat struct {
	Name          string
	Frontend      bool
	Queue         int // sessions waiting; backends only
	Sessions      int // current sessions
	SessionsMax   int // session limit; frontends only
	SessionsTotal uint64
	BytesIn       uint64 // from clients
	BytesOut      uint64
}

// Values of the type column of "show stat".
const (
	typeFrontend = "0"
	typeBackend  = "1"
	typeServer   = "2"
)

// Stat holds the statistics of all servers and proxies.
type Stat struct {
	Servers []ServerStat
	Proxies []ProxyStat
}

// Stat returns all statistics.
func (r Runtime) Stat(ctx context.Context) (Stat, error) { return r.readStat(ctx, "show stat") }

func (r Runtime) readStat(ctx context.Context, command string) (Stat, error) {
	response, err := sendCommand(ctx, r.Socket, command)
	if err != nil {
		return Stat{}, fmt.Errorf("read HAProxy's statistics: %w", err)
	}
	return ParseStat([]byte(response))
}

// ShowStat returns the states of all servers.
func (r Runtime) ShowStat(ctx context.Context) ([]ServerStat, error) {
	s, err := r.readStat(ctx, "show stat -1 4 -1")
	return s.Servers, err
}

// ParseStat reads the CSV of "show stat".
func ParseStat(data []byte) (Stat, error) {
	lines, err := parseStatLines(data)
	if err != nil {
		return Stat{}, fmt.Errorf("read HAProxy's statistics: %w", err)
	}
	var s Stat
	for _, l := range lines {
		switch kind := l.text("type"); kind {
		case typeServer:
			if l.text("svname") == placeholderServer || strings.HasPrefix(l.text("pxname"), relayPrefix) {
				continue // not a real server
			}
			s.Servers = append(s.Servers, l.server())
		case typeFrontend, typeBackend:
			s.Proxies = append(s.Proxies, ProxyStat{
				Name: l.text("pxname"), Frontend: kind == typeFrontend, Queue: int(l.number("qcur")), Sessions: int(l.number("scur")),
				SessionsMax: int(l.number("slim")), SessionsTotal: l.number("stot"), BytesIn: l.number("bin"), BytesOut: l.number("bout"),
			})
		}
	}
	return s, nil
}

// statLine is a line of "show stat".
type statLine struct {
	column map[string]int // index by column name
	fields []string
}

func parseStatLines(data []byte) ([]statLine, error) {
	rd := csv.NewReader(bytes.NewReader(bytes.TrimPrefix(data, []byte("# "))))
	rd.FieldsPerRecord = -1 // lines end in a comma in some versions
	rows, err := rd.ReadAll()
	if err != nil {
		return nil, err
	}
	if len(rows) == 0 {
		return nil, errors.New("the response is empty")
	}
	column := make(map[string]int, len(rows[0]))
	for i, name := range rows[0] {
		column[name] = i
	}
	for _, name := range []string{"pxname", "svname", "status", "type"} {
		if _, ok := column[name]; !ok {
			return nil, fmt.Errorf("there is no column %q", name)
		}
	}
	var lines []statLine
	for _, row := range rows[1:] {
		lines = append(lines, statLine{column, row})
	}
	return lines, nil
}

func (l statLine) text(name string) string {
	if i, ok := l.column[name]; ok && i < len(l.fields) {
		return l.fields[i]
	}
	return ""
}

// number returns a numeric field, or 0 if it is empty.
func (l statLine) number(name string) uint64 {
	n, _ := strconv.ParseUint(l.text(name), 10, 64)
	return n
}

func (l statLine) server() ServerStat {
	message := l.text("last_chk")
	if message == "" {
		message = l.text("check_desc")
	}
	return ServerStat{
		Backend: l.text("pxname"), Server: l.text("svname"), Status: l.text("status"),
		Up: strings.HasPrefix(l.text("status"), "UP"), Addr: l.text("addr"),
		CheckStatus: strings.TrimPrefix(l.text("check_status"), "* "), CheckCode: int(l.number("check_code")),
		CheckDuration: time.Duration(l.number("check_duration")) * time.Millisecond, CheckMessage: message,
		LastChange: time.Duration(l.number("lastchg")) * time.Second,
		Queue:      int(l.number("qcur")), Sessions: int(l.number("scur")), SessionsTotal: l.number("stot"),
		BytesIn: l.number("bin"), BytesOut: l.number("bout"), ConnectErrors: l.number("econ"),
	}
}
