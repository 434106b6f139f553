package install

import (
	"bytes"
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

	"pgha/internal/base/pgsession"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
	"pgha/supervisor"
)

// singleUser asks a PostgreSQL that does not run, in single-user mode: nobody else
// gets in meanwhile, and no worker of an extension or of a subscription starts.
type singleUser struct {
	binDir, dir string
	conf        string // the postgresql.conf that it runs with
	owner       *supervisor.User
	more        []string // options beside [singleOptions]
}

// singleOptions go before what stands in the server's files. A standby that those
// name would be waited for at each commit; messages are read, so they have to be
// there, and in English.
var singleOptions = []string{
	"synchronous_standby_names=", "fsync=on", "full_page_writes=on",
	"lc_messages=C", "log_destination=stderr", "log_min_messages=warning", "log_min_error_statement=panic", "log_error_verbosity=default",
}

// singleStart undoes what the role or the database may have as its own settings.
var singleStart = []string{pgsession.Script() + "SET synchronous_commit = local", "SET client_encoding = 'SQL_ASCII'"}

// args are the arguments of a postgres that reads the server's own configuration.
func (s singleUser) args(mode ...string) []string {
	return append(mode, "-D", s.dir, "-c", "data_directory="+s.dir, "-c", "config_file="+s.conf)
}

func (s singleUser) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, filepath.Join(s.binDir, "postgres"), args...)
	cmd.Env, cmd.Dir = supervisor.PlainEnv, "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: s.owner.UID, Gid: s.owner.GID, Groups: s.owner.Groups}}
	return cmd
}

// recoverCommand is what an operator types to have PostgreSQL recover and stop in
// order.
func (s singleUser) recoverCommand() string {
	words := []string{"runuser", "-u", patroni.OSUser, "--", filepath.Join(s.binDir, "postgres")}
	words = append(append(words, s.args("--single")...), "-c", "synchronous_standby_names=", patroni.Superuser)
	for i, w := range words {
		words[i] = shellWord(w)
	}
	return strings.Join(words, " ") + " </dev/null"
}

// shellWord writes a text as a shell takes it for one word.
func shellWord(s string) string {
	if s != "" && strings.Trim(s, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_=./") == "" {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

var answerRE = regexp.MustCompile(`pgha:(\d+):([0-9a-f,]*)$`)

// run has statements executed, and returns the rows of each query: a query gives one
// array of texts a row. It fails if any of them does.
func (s singleUser) run(ctx context.Context, statements []string, queries ...string) ([][][]string, error) {
	all := slices.Concat(singleStart, statements)
	for i, q := range queries {
		// In hexadecimal a name may hold what it likes, and be in any encoding.
		all = append(all, fmt.Sprintf(`COPY (SELECT 'pgha:%d:' || (SELECT string_agg(encode(textsend(coalesce(v, '')), 'hex'), ',' ORDER BY n)
FROM unnest(f) WITH ORDINALITY AS u (v, n)) FROM (%s) AS q (f)) TO STDOUT`, i, q))
	}
	// With -j a statement ends at a semicolon and an empty line.
	args := s.args("--single", "-j")
	for _, o := range slices.Concat(singleOptions, s.more) {
		args = append(args, "-c", o)
	}
	cmd := s.command(ctx, append(args, patroni.Superuser)...)
	cmd.Stdin = strings.NewReader(strings.Join(all, ";\n\n") + ";\n\n")
	var out, complaint bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &complaint
	err := cmd.Run()
	// It exits with success whatever becomes of the statements.
	if text := postgres.SingleComplaint(complaint.String()); text != "" {
		return nil, fmt.Errorf("PostgreSQL says: %s", text)
	}
	if err != nil {
		return nil, fmt.Errorf("run PostgreSQL in single-user mode: %w", err)
	}
	return readAnswers(out.String(), len(queries))
}

func readAnswers(out string, queries int) ([][][]string, error) {
	answers := make([][][]string, queries)
	for line := range strings.Lines(out) {
		m := answerRE.FindStringSubmatch(strings.TrimRight(line, "\n"))
		if m == nil {
			continue // a prompt
		}
		i, err := strconv.Atoi(m[1])
		if err != nil || i >= queries {
			return nil, fmt.Errorf("read PostgreSQL's answer: %q", line)
		}
		var row []string
		for field := range strings.SplitSeq(m[2], ",") {
			text, err := hex.DecodeString(field)
			if err != nil {
				return nil, fmt.Errorf("read PostgreSQL's answer: %w", err)
			}
			row = append(row, string(text))
		}
		answers[i] = append(answers[i], row)
	}
	return answers, nil
}

// value has PostgreSQL read its configuration, with more options, and print one
// parameter.
func (s singleUser) value(ctx context.Context, name string, options ...string) (string, error) {
	args := s.args()
	for _, o := range options {
		args = append(args, "-c", o)
	}
	cmd := s.command(ctx, append(args, "-C", name)...)
	var out, complaint bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &complaint
	if err := cmd.Run(); err != nil {
		if text := postgres.Complaint(complaint.String()); text != "" {
			return "", fmt.Errorf("PostgreSQL says: %s", text)
		}
		return "", fmt.Errorf("ask PostgreSQL for %s: %w", name, err)
	}
	return strings.TrimSuffix(out.String(), "\n"), nil
}
