package install

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"pgha/internal/base/pace"
	"pgha/internal/base/pgsession"
	"pgha/internal/base/remedy"
	"pgha/internal/base/run"
	"pgha/internal/base/stall"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgtool"
	"pgha/internal/pg/postgres"
	"pgha/supervisor"
)

// singleUser queries a stopped PostgreSQL in single-user mode, in which no client can connect and no extension or subscription
// worker starts.
type singleUser struct {
	binDir, dir  string
	conf         string // path of postgresql.conf
	owner        *supervisor.User
	extraOptions []string // in addition to singleUserOptions
	database     string   // postgres if empty
	// newCommand, if set, creates the process instead of owner.
	newCommand func(ctx context.Context, path string, args ...string) *exec.Cmd
}

// RunStopped executes statements as a superuser in a database of a stopped server that is no standby. It needs no login.
func RunStopped(ctx context.Context, tools pgtool.Tools, dataDir, database string, statements []string) error {
	conf := filepath.Join(dataDir, "postgresql.conf")
	return singleUser{binDir: tools.BinDir, dir: dataDir, conf: conf, database: database, newCommand: tools.Command}.run(ctx, statements)
}

// singleUserOptions override the server's configuration. A synchronous standby would block every commit, and messages are parsed,
// so they must be on stderr and in English.
var singleUserOptions = []string{
	"synchronous_standby_names=", "fsync=on", "full_page_writes=on",
	"lc_messages=C", "log_destination=stderr", "log_min_messages=warning", "log_min_error_statement=panic", "log_error_verbosity=default",
}

// singleUserPreamble overrides role and database settings.
var singleUserPreamble = []string{pgsession.Script() + "SET synchronous_commit = local", "SET client_encoding = 'SQL_ASCII'"}

// args returns the postgres arguments that select the server's own configuration.
func (s singleUser) args(mode ...string) []string {
	return append(mode, "-D", s.dir, "-c", "data_directory="+s.dir, "-c", "config_file="+s.conf)
}

func (s singleUser) command(ctx context.Context, args ...string) *exec.Cmd {
	if s.newCommand != nil {
		return s.newCommand(ctx, filepath.Join(s.binDir, "postgres"), args...)
	}
	user := &syscall.Credential{Uid: s.owner.UID, Gid: s.owner.GID, Groups: s.owner.Groups}
	return run.Isolated(ctx, user, supervisor.PlainEnv, filepath.Join(s.binDir, "postgres"), args...)
}

// recoverCommand returns a shell command that runs crash recovery and shuts down cleanly.
func (s singleUser) recoverCommand() string {
	words := []string{"runuser", "-u", patroni.OSUser, "--", filepath.Join(s.binDir, "postgres")}
	words = append(append(words, s.args("--single")...), "-c", "synchronous_standby_names=", patroni.Superuser)
	for i, w := range words {
		words[i] = remedy.Quote(w)
	}
	return strings.Join(words, " ") + " </dev/null"
}

var resultRowRE = regexp.MustCompile(`pgha:(\d+):([0-9a-f,]*)$`)

// query is a SELECT that yields one text array per row, and the function that receives each row.
type query struct {
	sql  string
	scan func(row []string)
}

// listQuery appends the only value of each row to list.
func listQuery(sql string, list *[]string) query {
	return query{sql, func(row []string) { *list = append(*list, row[0]) }}
}

// run executes statements, and then queries. Any SQL error fails the call.
func (s singleUser) run(ctx context.Context, statements []string, queries ...query) error {
	all := slices.Concat(singleUserPreamble, statements, copyStatements(queries))
	// With -j a statement ends at a semicolon and an empty line.
	args := s.args("--single", "-j")
	for _, o := range slices.Concat(singleUserOptions, s.extraOptions) {
		args = append(args, "-c", o)
	}
	cmd := s.command(ctx, append(args, "--", cmp.Or(s.database, patroni.Superuser))...)
	cmd.Stdin = strings.NewReader(strings.Join(all, ";\n\n") + ";\n\n")
	var out, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &stderr
	err := pace.RunCommand(ctx, cmd) // it may begin with crash recovery
	// postgres exits with status 0 even if statements fail.
	if text := postgres.ParseSingleUserError(stderr.String()); text != "" {
		return fmt.Errorf("PostgreSQL reports: %s", text)
	}
	if err != nil {
		return fmt.Errorf("run PostgreSQL without clients: %w", stall.Explain(ctx, err))
	}
	return scanResults(out.String(), queries)
}

// copyStatements wraps queries so that scanResults can read their output.
func copyStatements(queries []query) (all []string) {
	for i, q := range queries {
		// Hex encoding allows any characters in any encoding.
		all = append(all, fmt.Sprintf(`COPY (SELECT 'pgha:%d:' || (SELECT string_agg(encode(textsend(coalesce(v, '')), 'hex'), ',' ORDER BY n)
FROM unnest(f) WITH ORDINALITY AS u (v, n)) FROM (%s) AS q (f)) TO STDOUT`, i, q.sql))
	}
	return all
}

func scanResults(out string, queries []query) error {
	for line := range strings.Lines(out) {
		m := resultRowRE.FindStringSubmatch(strings.TrimRight(line, "\n"))
		if m == nil {
			continue // a prompt
		}
		i, err := strconv.Atoi(m[1])
		if err != nil || i >= len(queries) {
			return fmt.Errorf("read PostgreSQL's answer: %q", line)
		}
		var row []string
		for field := range strings.SplitSeq(m[2], ",") {
			text, err := hex.DecodeString(field)
			if err != nil {
				return fmt.Errorf("read PostgreSQL's answer: %w", err)
			}
			row = append(row, string(text))
		}
		queries[i].scan(row)
	}
	return nil
}

// showParameter returns a parameter's value from postgres -C, with additional options applied.
func (s singleUser) showParameter(ctx context.Context, name string, options ...string) (string, error) {
	args := s.args()
	for _, o := range options {
		args = append(args, "-c", o)
	}
	cmd := s.command(ctx, append(args, "-C", name)...)
	var out, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &stderr
	if err := cmd.Run(); err != nil {
		if text := postgres.ParseStartupError(stderr.String()); text != "" {
			return "", fmt.Errorf("PostgreSQL reports: %s", text)
		}
		return "", fmt.Errorf("ask PostgreSQL for %s: %w", name, err)
	}
	return strings.TrimSuffix(out.String(), "\n"), nil
}
