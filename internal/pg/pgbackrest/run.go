package pgbackrest

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"time"

	"pgha/internal/base/pgdata"
	"pgha/internal/base/pgsession"
	"pgha/internal/base/priority"
)

const (
	// short bounds verbs that ask a store and PostgreSQL a few questions, long those
	// that look at all files. Copies take as long as who asks has.
	short = 2 * time.Minute
	long  = time.Hour
	// answers bounds the wait for a store that may be away, for whom somebody waits.
	answers = 15 * time.Second
	// grace is how long pgBackRest has to end when asked to; then it is killed.
	grace = 10 * time.Second
	// maxAnswer bounds what is kept of an answer. A list of WAL is longer: see [Runner.list].
	maxAnswer = 256 << 20
	// maxWords bounds what is kept of what pgBackRest tells on its way.
	maxWords = 64 << 10
)

// Runner runs pgBackRest with a configuration.
type Runner struct {
	// Major is the major version of the local PostgreSQL; 0 if unknown.
	Major   int
	Program string // [Program] if empty
	Config  string // the file
	// User is whom it runs as; nil: as who calls. It has to be PostgreSQL's.
	User *syscall.Credential
	// Command makes the process, as PostgreSQL's user and as confined as PostgreSQL; nil: it
	// is started as User says.
	Command func(ctx context.Context, path string, args ...string) *exec.Cmd
	// Source is the node whose files [Runner.Backup] reads. It is stored with the backup.
	Source string
	// KeepExpired suspends retention in [Runner.Backup].
	KeepExpired bool

	// background leaves the processor and the disk to others.
	background bool
}

// Create prepares the repositories for the database that runs. It can be repeated.
func (r Runner) Create(ctx context.Context) error {
	return r.tell(ctx, short, nil, "stanza-create")
}

// Upgrade prepares the repositories for the database that runs in the place of another one,
// whose backups they keep. It can be repeated.
func (r Runner) Upgrade(ctx context.Context) error {
	return r.tell(ctx, short, nil, "stanza-upgrade")
}

// Reach says within some 15 s why the store of a repository does not answer. Whatever is
// in it, or not, is no error.
func (r Runner) Reach(ctx context.Context, repo int) error {
	// PgBackRest tries four times.
	_, err := r.ask(ctx, answers, "repo-ls", at(repo), "--io-timeout=3")
	return err
}

// Check has PostgreSQL archive a WAL file, and waits until it is in each repository.
func (r Runner) Check(ctx context.Context) error {
	return r.tell(ctx, short, nil, "check")
}

// Push stores a WAL file, as PostgreSQL does by itself. One that is there already, and
// the same, is no error.
func (r Runner) Push(ctx context.Context, file string) error {
	return r.tell(ctx, pushLimit*time.Second, nil, "archive-push", file)
}

// Get copies a WAL file, or the history of a timeline, from a repository to a path.
func (r Runner) Get(ctx context.Context, repo int, name, to string) error {
	return r.tell(ctx, short, nil, "archive-get", at(repo), name, to)
}

// Progress hears how much is done, from 0 to 1.
type Progress func(done float64)

// Backup copies the database to a repository, and removes what is older than is kept.
// It copies what has changed since the last backup, or all.
func (r Runner) Backup(ctx context.Context, repo int, full bool, progress Progress) error {
	kind := "incr"
	if full {
		kind = "full"
	}
	args := []string{at(repo), "--type=" + kind}
	if r.Source != "" {
		args = append(args, "--annotation="+sourceAnnotation+"="+r.Source)
	}
	if r.KeepExpired {
		args = append(args, "--no-expire-auto")
	}
	return r.tell(ctx, 0, progress, "backup", args...)
}

// Restore says what is put back, and where.
type Restore struct {
	Repo int
	Dir  string // has to be empty, if not Delta
	// Spaces is the directory below which table spaces are put; "": to where they were,
	// which on the host of a living database is in use.
	Spaces string
	// Places are where single ones are put, by their numbers, and WAL is the directory to which
	// pg_wal leads; "": it is an ordinary one.
	Places map[string]string
	WAL    string
	// Backup is the label of the one to begin with; "": the newest.
	Backup string
	// Timeline is followed to its end; 0: the newest.
	Timeline uint32
	// Own says that Timeline is the one of the backup. The store may lack the history of it.
	Own bool
	// Delta changes what is in Dir where it differs.
	Delta bool
	// Archives is for a server that stays. It keeps all its WAL until it has the real
	// archive_command; one without is a server to look at, and archives nothing.
	Archives bool
	// Background leaves the processor and the disk to PostgreSQL: nobody is down meanwhile.
	Background bool
}

// args are the words after the verb.
func (o Restore) args() []string {
	args := []string{at(o.Repo), "--pg1-path=" + o.Dir}
	switch {
	case o.Own:
		args = append(args, "--target-timeline=current")
	case o.Timeline != 0:
		args = append(args, fmt.Sprintf("--target-timeline=%d", o.Timeline))
	}
	if o.Spaces != "" {
		args = append(args, "--tablespace-map-all="+o.Spaces)
	}
	args = append(args, mapped(o.Places, o.WAL)...)
	if o.Backup != "" {
		args = append(args, "--set="+o.Backup)
	}
	if o.Delta {
		args = append(args, "--delta")
	}
	if !o.Archives {
		args = append(args, "--archive-mode=off")
	}
	return args
}

// Restore copies a backup into a directory. PostgreSQL gets the WAL when it is started
// there, and takes writes when it has got to the target of its own settings. It stops where the store fails for
// more than a minute: see [WhyNoWAL].
func (r Runner) Restore(ctx context.Context, o Restore, progress Progress) error {
	r.background = o.Background
	// It waits eight times as long for a store that takes connections and says nothing.
	get := GetCommand(r.Config, o.Dir) + " --io-timeout=5"
	return r.tell(ctx, 0, progress, "restore", append(o.args(), "--recovery-option=restore_command="+insist(get+" "+at(o.Repo), get, pauses))...)
}

// Remove removes a full backup before its time, with those that need it, and the WAL that only
// they needed. The last full one stays.
func (r Runner) Remove(ctx context.Context, repo int, label string) error {
	info, err := r.Info(ctx)
	if err != nil {
		return err
	}
	left := 0
	for _, b := range info.Backups {
		if b.Repo == repo && b.Full && b.Label != label {
			left++
		}
	}
	// What is kept by its age keeps all WAL until one backup is too old, if nobody says for how many.
	return r.tell(ctx, long, nil, "expire", at(repo), "--set="+label, fmt.Sprintf("--repo%d-retention-archive=%d", repo, max(left, 1)))
}

// Verify reads all that a repository has, and compares it with its checksums. It does not
// miss WAL that was never there: see [Gaps].
func (r Runner) Verify(ctx context.Context, repo int) error {
	out, err := r.ask(ctx, 0, "verify", at(repo), "--output=text", "--verbose")
	if err != nil {
		return err
	}
	return verdict(string(out))
}

// Info lists the backups of all repositories.
func (r Runner) Info(ctx context.Context) (Info, error) {
	out, err := r.ask(ctx, short, "info", "--output=json")
	if err != nil {
		return Info{}, err
	}
	return ParseInfo(out)
}

// Archive lists the WAL that a repository has of a database, by the [Backup.Archive] of
// its backups.
func (r Runner) Archive(ctx context.Context, repo int, archive string) (Archive, error) {
	dir := "archive/" + Stanza + "/" + archive
	a, err := r.list(ctx, repo, dir)
	if err != nil {
		return Archive{}, err
	}
	for timeline := range a.Forks {
		out, err := r.ask(ctx, short, "repo-get", at(repo), fmt.Sprintf("%s/%08X.history", dir, timeline))
		if err != nil {
			return Archive{}, err
		}
		if string(out) == pgdata.TimelinePlaceholder { // archived by an older version of pgha
			delete(a.Forks, timeline)
			delete(a.Begun, timeline)
			continue
		}
		if a.Forks[timeline], err = ParseHistory(out); err != nil {
			return Archive{}, fmt.Errorf("history of timeline %d: %w", timeline, err)
		}
	}
	return a, nil
}

// list reads which WAL there is, while pgBackRest still tells it.
func (r Runner) list(ctx context.Context, repo int, dir string) (Archive, error) {
	out, in := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		ended <- r.answer(ctx, long, in, "repo-ls", at(repo), "--recurse", "--output=json", dir)
		_ = in.Close()
	}()
	a, err := ParseArchive(out)
	_, _ = io.Copy(io.Discard, out) // else it could not end
	return a, cmp.Or(<-ended, err)
}

// Mark tells one repository from all others: hosts that give the same one reach the same
// store. It fails where [Runner.Create] has prepared nothing.
func (r Runner) Mark(ctx context.Context, repo int) (string, error) {
	out, err := r.ask(ctx, short, "repo-get", at(repo), "archive/"+Stanza+"/archive.info")
	if err != nil {
		return "", err
	}
	if !bytes.Contains(out, []byte("[backrest]")) { // another passphrase gives bytes without a meaning, once in some 256 times
		return "", failure("repo-get", codeCrypto, "")
	}
	sum := sha256.Sum256(out) // it has a key of its own in it
	return hex.EncodeToString(sum[:]), nil
}

func at(repo int) string { return fmt.Sprintf("--repo=%d", repo) }

// ask runs a verb that answers on its standard output.
func (r Runner) ask(ctx context.Context, limit time.Duration, verb string, args ...string) ([]byte, error) {
	answer := &bounded{max: maxAnswer}
	err := r.answer(ctx, limit, answer, verb, args...)
	if err == nil && answer.cut {
		err = fmt.Errorf("pgBackRest answers %s with more than %d MB", verb, maxAnswer>>20)
	}
	return answer.kept.Bytes(), err
}

// answer is ask for an answer that somebody reads as it comes.
func (r Runner) answer(ctx context.Context, limit time.Duration, to io.Writer, verb string, args ...string) error {
	return r.run(ctx, limit, to, &bounded{max: maxWords}, verb, append(args, "--log-level-console=off", "--log-level-stderr=warn")...)
}

// tell runs a verb that does something, and tells of it.
func (r Runner) tell(ctx context.Context, limit time.Duration, progress Progress, verb string, args ...string) error {
	level := "warn"
	if progress != nil {
		level = "detail"
	}
	said := &listener{progress: progress, others: bounded{max: maxWords}}
	return r.run(ctx, limit, said, said, verb, append(args, "--log-level-stderr=off", "--log-level-console="+level)...)
}

// background are the verbs that always leave the processor and the disk to PostgreSQL.
// Nobody waits for them, as for a restore of the cluster.
var background = []string{"backup", "expire", "verify"}

// Environment is pgBackRest's whole environment for this major version of PostgreSQL.
// Nothing is inherited, because a PGBACKREST_… variable would override the configuration file.
func Environment(major int) []string {
	return []string{"PATH=/usr/bin:/bin", "LC_ALL=C.UTF-8", "PGOPTIONS=" + pgsession.Options(major)}
}

// run runs a verb to its end.
func (r Runner) run(ctx context.Context, limit time.Duration, out io.Writer, said words, verb string, args ...string) error {
	if limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, limit, fmt.Errorf("the store did not answer within %s", limit))
		defer cancel()
	}
	line := []string{cmp.Or(r.Program, Program), "--config=" + r.Config, "--stanza=" + Stanza, verb}
	if r.background || slices.Contains(background, verb) {
		line = append([]string{"/usr/bin/nice", "-n", "10", "/usr/bin/ionice", "-c", "3"}, line...)
	}
	line = append(line, args...)
	var cmd *exec.Cmd
	if r.Command != nil {
		if _, err := os.Stat(cmp.Or(r.Program, Program)); errors.Is(err, fs.ErrNotExist) {
			return failure(verb, notInstalled, err.Error())
		}
		cmd = r.Command(ctx, line[0], line[1:]...)
	} else {
		cmd = exec.CommandContext(ctx, line[0], line[1:]...)
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: r.User}
	}
	cmd.Env = Environment(r.Major)
	cmd.Dir = "/"
	priority.LeaveSession(cmd)
	cmd.Stdout, cmd.Stderr = out, said
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = grace
	err := cmd.Run()
	var exit *exec.ExitError
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return fmt.Errorf("pgBackRest was ended before it was done with %s: %w", verb, context.Cause(ctx))
	case errors.Is(err, fs.ErrNotExist):
		return failure(verb, notInstalled, err.Error())
	case !errors.As(err, &exit), !exit.Exited(): // not run, or killed
		return fmt.Errorf("run pgBackRest: %w", err)
	}
	return failure(verb, exit.ExitCode(), said.String())
}
