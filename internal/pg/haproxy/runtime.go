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

// Runtime speaks to the newest worker of a running HAProxy. Sessions that older
// workers still carry after a reload are out of its reach. It is safe for
// concurrent use.
type Runtime struct{ Socket string }

// defaultTimeout bounds a command whose context has no deadline.
const defaultTimeout = 10 * time.Second

// maxAnswer bounds what is read of an answer.
const maxAnswer = 16 << 20

// command sends one command and returns the answer.
func command(ctx context.Context, socket, cmd string) (string, error) {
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
	// The master answers on the same connection for as long as it is open.
	if err := conn.CloseWrite(); err != nil {
		return "", fmt.Errorf("send to HAProxy: %w", err)
	}
	var out bytes.Buffer
	if _, err := io.Copy(&out, io.LimitReader(conn, maxAnswer)); err != nil {
		return "", fmt.Errorf("read HAProxy's answer: %w", errors.Join(ctx.Err(), err))
	}
	return strings.TrimSpace(out.String()), nil
}

// ErrNoServer says that the running HAProxy does not know a server: its
// configuration names others.
var ErrNoServer = errors.New("no such server")

// silent runs a command that answers nothing, or one of the given words, when it
// is done.
func (r Runtime) silent(ctx context.Context, cmd string, fine ...string) error {
	answer, err := command(ctx, r.Socket, cmd)
	if err != nil {
		return err
	}
	if answer == "" {
		return nil
	}
	for _, f := range fine {
		if strings.Contains(answer, f) {
			return nil
		}
	}
	if strings.Contains(answer, "No such server") {
		return fmt.Errorf("haproxy refused: %w", ErrNoServer)
	}
	return fmt.Errorf("haproxy refused: %s", strings.Join(strings.Fields(answer), " "))
}

func target(backend, server string) (string, error) {
	if !namePattern.MatchString(backend) || !namePattern.MatchString(server) {
		return "", fmt.Errorf("%q and %q do not name a server", backend, server)
	}
	return backend + "/" + server, nil
}

// Lead has new read-write sessions go to owner, if it is open, and to none of the
// others. The checks may find otherwise later. With ErrNoServer the servers that
// HAProxy does know have been told.
func (r Runtime) Lead(ctx context.Context, owner string, open bool, others []string) error {
	var commands []string
	add := func(name, health string) error {
		t, err := target(BackendPrimary, name)
		commands = append(commands, "set server "+t+" health "+health)
		return err
	}
	var errs []error
	for _, name := range others { // first: never are there two
		errs = append(errs, add(name, "down"))
	}
	if open {
		errs = append(errs, add(owner, "up"))
	}
	err := errors.Join(errs...)
	if err == nil && len(commands) > 0 {
		err = r.silent(ctx, strings.Join(commands, "; "))
	}
	if err != nil {
		return fmt.Errorf("lead new sessions to the primary: %w", err)
	}
	return nil
}

// ShutdownSessions cuts all sessions to a server.
func (r Runtime) ShutdownSessions(ctx context.Context, backend, server string) error {
	t, err := target(backend, server)
	if err == nil {
		err = r.silent(ctx, "shutdown sessions server "+t)
	}
	if err != nil {
		return fmt.Errorf("cut the sessions to a server: %w", err)
	}
	return nil
}

// SetCert replaces the certificate that was loaded from path, for all binds and
// servers that use it, without a reload. The file itself is the caller's to
// write, for the next reload. A pem that does not fit changes nothing.
//
// Use Master.Reload to replace a CA file. HAProxy 2.6 can crash if both a certificate and a CA file that health checks use
// are replaced at runtime.
func (r Runtime) SetCert(ctx context.Context, path string, pem []byte) error {
	if !pathPattern.MatchString(path) {
		return fmt.Errorf("replace a certificate in HAProxy: %q is no path that it can have loaded", path)
	}
	// An empty line would end the payload.
	var lines []string
	for line := range strings.Lines(string(pem)) {
		if line = strings.TrimSpace(line); line != "" {
			lines = append(lines, line)
		}
	}
	set := fmt.Sprintf("set ssl cert %s <<\n%s\n", path, strings.Join(lines, "\n"))
	if err := r.silent(ctx, set, "ransaction created", "ransaction updated"); err != nil {
		return fmt.Errorf("replace %s in HAProxy: %w", path, err)
	}
	if err := r.silent(ctx, "commit ssl cert "+path, "Success!"); err != nil {
		_, abort := command(ctx, r.Socket, "abort ssl cert "+path)
		return fmt.Errorf("replace %s in HAProxy: %w", path, errors.Join(err, abort))
	}
	return nil
}

// SaveState writes the servers' states to Config.StateFile, where the next
// worker reads them: call it before a reload. The servers are those that it will
// have: one that is new is no primary until it has been checked, where HAProxy would
// take it for a second one and turn clients away. The file can be read by all; it
// holds addresses and states.
func (r Runtime) SaveState(ctx context.Context, stateFile string, servers []Server) error {
	states, err := command(ctx, r.Socket, "show servers state")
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
	answer, err := command(ctx, r.Socket, "show info")
	if err != nil {
		return nil, fmt.Errorf("read HAProxy's information: %w", err)
	}
	info := map[string]string{}
	for line := range strings.Lines(answer) {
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
	CheckMessage    string        // why the last check failed, if HAProxy says
	LastChange      time.Duration // since the status changed
	Queue           int           // sessions waiting
	Sessions        int           // sessions now
	SessionsTotal   uint64
	BytesIn         uint64 // from clients
	BytesOut        uint64
	ConnectErrors   uint64
}

// ProxyStat sums up what goes through a frontend, or through a backend.
type ProxyStat struct {
	Name          string
	Frontend      bool
	Queue         int // sessions waiting; a backend's
	Sessions      int // now
	SessionsMax   int // how many there can be; a frontend's
	SessionsTotal uint64
	BytesIn       uint64 // from clients
	BytesOut      uint64
}

// Types of the lines of "show stat".
const (
	typeFrontend = "0"
	typeBackend  = "1"
	typeServer   = "2"
)

// Stat is what HAProxy says of everything that it has.
type Stat struct {
	Servers []ServerStat
	Proxies []ProxyStat
}

// Stat asks for all statistics.
func (r Runtime) Stat(ctx context.Context) (Stat, error) {
	answer, err := command(ctx, r.Socket, "show stat")
	if err != nil {
		return Stat{}, fmt.Errorf("read HAProxy's statistics: %w", err)
	}
	return ParseStat([]byte(answer))
}

// ShowStat returns the states of all servers.
func (r Runtime) ShowStat(ctx context.Context) ([]ServerStat, error) {
	s, err := r.Stat(ctx)
	return s.Servers, err
}

// ParseStat reads the CSV of "show stat".
func ParseStat(data []byte) (Stat, error) {
	lines, err := statLines(data)
	if err != nil {
		return Stat{}, fmt.Errorf("read HAProxy's statistics: %w", err)
	}
	var s Stat
	for _, l := range lines {
		switch kind := l.text("type"); kind {
		case typeServer:
			if l.text("svname") == waiting {
				continue // it is none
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
	column map[string]int // by name
	fields []string
}

func statLines(data []byte) ([]statLine, error) {
	rd := csv.NewReader(bytes.NewReader(bytes.TrimPrefix(data, []byte("# "))))
	rd.FieldsPerRecord = -1 // lines end in a comma in some versions
	rows, err := rd.ReadAll()
	if err != nil {
		return nil, err
	}
	if len(rows) == 0 {
		return nil, errors.New("they are empty")
	}
	column := map[string]int{}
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

// number is 0 for a field without a value.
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
