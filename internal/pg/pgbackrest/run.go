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
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"pgha/internal/base/host"
	"pgha/internal/base/pace"
	"pgha/internal/base/pgsession"
	"pgha/internal/base/priority"
	"pgha/internal/base/run"
	"pgha/internal/base/stall"
	"pgha/internal/base/wal"
)

const (
	// shortTimeout limits commands that make a few requests.
	shortTimeout = 2 * time.Minute
	// untilStalled replaces the timeout of commands that visit all files. They report their progress, and end after defaultStallLimit
	// without any. Only the caller limits a backup, because the progress of its checkpoint is not visible here.
	untilStalled      = 0
	defaultStallLimit = time.Hour
	// maxProtocolSeconds is the highest protocol-timeout, which limits the copy of one file. db-timeout, which limits a checkpoint,
	// must be lower. Both default to half an hour.
	maxProtocolSeconds = 7 * 24 * 60 * 60
	maxQuerySeconds    = maxProtocolSeconds - 30
	// pingTimeout limits an interactive wait for a repository that may be unreachable.
	pingTimeout = 15 * time.Second
	// killDelay is the time between SIGTERM and SIGKILL.
	killDelay = 10 * time.Second
	// maxOutputBytes limits buffered output. WAL listings can be longer; see [Runner.listArchive].
	maxOutputBytes = 256 << 20
	maxLogBytes    = 64 << 10
	// maxVerifyLogBytes allows a line for each of many damaged files.
	maxVerifyLogBytes = 16 << 20

	// NetworkProcesses is the least number of copy processes for a repository on the network, where each mostly waits.
	NetworkProcesses    = 4
	maxRestoreProcesses = 64
)

// Runner runs pgBackRest with a configuration.
type Runner struct {
	// Major is the major version of the local PostgreSQL; 0 if unknown.
	Major   int
	Program string // [Program] if empty
	Config  string // path of the configuration file
	// User must be the PostgreSQL user; nil runs pgBackRest as the caller.
	User *syscall.Credential
	// Command creates the process as the PostgreSQL user, in PostgreSQL's sandbox. If it is nil, User applies.
	Command func(ctx context.Context, path string, args ...string) *exec.Cmd
	// Source is the node whose files [Runner.Backup] reads. It is stored with the backup, as is the primary.
	Source, Primary string
	// LabelZone is the offset from UTC in the labels of [Runner.Backup], unless the repository has later labels.
	LabelZone time.Duration
	// Blocks makes [Runner.Backup] store only the changed parts of files; see [SupportsBlocks].
	Blocks bool
	// ArchiveTimeout is how long [Runner.Backup] waits for its WAL to be archived or replayed; 0 means one minute.
	ArchiveTimeout time.Duration

	// lowPriority lowers the CPU and I/O priority.
	lowPriority bool
	// stallLimit replaces defaultStallLimit in tests.
	stallLimit time.Duration
	// zoneFile replaces UTC as the time zone.
	zoneFile string
	// onlyRepo holds the flag that [Runner.AsOf] needs in the commands that otherwise read all repositories.
	onlyRepo []string
}

// CreateStanza initializes the repositories for the running database. It is idempotent.
func (r Runner) CreateStanza(ctx context.Context) error {
	return r.runLogged(ctx, shortTimeout, nil, "stanza-create")
}

// UpgradeStanza switches the repositories to the running database and retains its predecessor's backups. It is idempotent.
func (r Runner) UpgradeStanza(ctx context.Context) error {
	return r.runLogged(ctx, shortTimeout, nil, "stanza-upgrade")
}

// Ping checks within about 15 s that a repository's storage is reachable, regardless of its contents.
func (r Runner) Ping(ctx context.Context, repo int) error {
	// pgBackRest tries four times.
	_, err := r.output(ctx, pingTimeout, "repo-ls", repoFlag(repo), "--io-timeout=3")
	if !isHTTPRefusal(err) {
		return err
	}
	// The first request is HEAD, whose refusal has no reason. That of a read has one.
	if _, withReason := r.Fingerprint(ctx, repo); isHTTPRefusal(withReason) {
		return withReason
	}
	return err
}

func isHTTPRefusal(err error) bool {
	failure, ok := errors.AsType[*Error](err)
	return ok && failure.Code == codeHTTPRefusal
}

// Check has PostgreSQL archive a WAL file, and waits until it is in each repository.
func (r Runner) Check(ctx context.Context) error {
	return r.runLogged(ctx, shortTimeout, nil, "check")
}

// Push archives the WAL file at an absolute path. An identical file in the archive is not an error.
func (r Runner) Push(ctx context.Context, file string) error {
	args := []string{file}
	if wal.IsSegmentName(filepath.Base(file)) {
		// The segment's header identifies the database, whose pg_control may be lost.
		args = []string{"--reset-pg1-path", file}
	}
	return r.runLogged(ctx, pushTimeoutSeconds*time.Second, nil, "archive-push", args...)
}

// Get copies a WAL segment or history file from a repository to a path.
func (r Runner) Get(ctx context.Context, repo int, name, to string) error {
	return r.runLogged(ctx, shortTimeout, nil, "archive-get", append(selectRepo(repo), name, to)...)
}

// Progress receives the completed fraction, from 0 to 1.
type Progress func(done float64)

// Backup takes a full or incremental backup. It expires nothing, because pgBackRest would trust this host's clock.
func (r Runner) Backup(ctx context.Context, repo int, full bool, progress Progress) error {
	kind := "incr"
	if full {
		kind = "full"
	}
	args := []string{repoFlag(repo), "--type=" + kind, "--no-expire-auto", fmt.Sprint("--db-timeout=", maxQuerySeconds)}
	if pace.ShareOf(ctx) == pace.Scheduled { // an immediate checkpoint would take the whole disk
		args = append(args, "--no-start-fast")
	}
	if r.Source != "" {
		args = append(args, "--annotation="+sourceAnnotation+"="+r.Source)
	}
	if r.Primary != "" {
		args = append(args, "--annotation="+primaryAnnotation+"="+r.Primary)
	}
	if r.Blocks {
		args = append(args, fmt.Sprintf("--repo%d-block", repo))
	}
	if r.ArchiveTimeout > 0 {
		args = append(args, fmt.Sprintf("--archive-timeout=%.0f", r.ArchiveTimeout.Seconds()))
	}
	return r.backUpInOrder(ctx, progress, args)
}

// RestoreOptions select a backup and its destination.
type RestoreOptions struct {
	Repo int
	Dir  string // must be empty unless Delta is set
	// TablespaceDir is the parent directory for all tablespaces. If it is empty, they go to their original paths, which a running
	// database on this host would be using.
	TablespaceDir string
	// TablespaceMap relocates single tablespaces by OID. WALDir, if set, makes pg_wal a link to that directory.
	TablespaceMap map[string]string
	WALDir        string
	// Backup is the backup's label; "" means the newest.
	Backup string
	// Timeline is the recovery target timeline; 0 means the newest.
	Timeline uint32
	// CurrentTimeline means that Timeline is the backup's own, whose history file the repository may lack.
	CurrentTimeline bool
	// Delta rewrites only the files in Dir that differ.
	Delta bool
	// KeepArchiveMode leaves archive_mode unchanged, so that a server that will go live retains its WAL until it gets the real
	// archive_command. Otherwise archiving is off, as for a side instance.
	KeepArchiveMode bool
	// LowPriority yields CPU and I/O to PostgreSQL. It suits restores that cause no downtime.
	LowPriority bool
	// LastWAL, unless it is zero, hides all later WAL files from the recovery, on any timeline.
	LastWAL wal.Segment
}

func (o RestoreOptions) args() []string {
	args := []string{repoFlag(o.Repo), "--pg1-path=" + o.Dir}
	switch {
	case o.CurrentTimeline:
		args = append(args, "--target-timeline=current")
	case o.Timeline != 0:
		args = append(args, fmt.Sprintf("--target-timeline=%d", o.Timeline))
	}
	if o.TablespaceDir != "" {
		args = append(args, "--tablespace-map-all="+o.TablespaceDir)
	}
	args = append(args, relocationArgs(o.TablespaceMap, o.WALDir)...)
	if o.Backup != "" {
		args = append(args, "--set="+o.Backup)
	}
	if o.Delta {
		args = append(args, "--delta")
	}
	if !o.LowPriority { // a user is waiting
		args = append(args, fmt.Sprintf("--process-max=%d", min(max(host.CPUs(), NetworkProcesses), maxRestoreProcesses)))
	}
	if !o.KeepArchiveMode {
		args = append(args, "--archive-mode=off")
	}
	return args
}

// Restore copies a backup into a directory. When started there, PostgreSQL replays WAL to its configured target and then accepts
// writes. It stops if the repository fails for more than a minute; see [ArchiveGetError].
func (r Runner) Restore(ctx context.Context, o RestoreOptions, progress Progress) error {
	r.lowPriority = o.LowPriority
	// pgBackRest waits eight times this timeout for storage that accepts connections but never responds.
	get := RestoreCommand(r.Config, o.Dir) + " --io-timeout=5"
	getAny := strings.Join(append([]string{get}, r.onlyRepo...), " ")
	command := hideWALAfter(o.LastWAL) + retryingRestoreCommand(get+" "+repoFlag(o.Repo), getAny, restoreRetryDelays)
	err := r.runLogged(ctx, untilStalled, progress, "restore", append(o.args(), "--recovery-option=restore_command="+command)...)
	e, ok := errors.AsType[*Error](err)
	if !ok {
		return err
	}
	isUndecodable, isDamaged := e.Code == codeFormat || e.Code == codeCrypto, unrestoredRE.MatchString(e.Output)
	if !isUndecodable && !isDamaged {
		return err
	}
	info, _ := r.Info(ctx) // without the list, the first message stands
	if tooOld := explainOldRelease(InstalledRelease(ctx), info.Backups, o); tooOld != "" {
		e.Message = tooOld
	} else if isDamaged {
		e.Found = suspectListed(info.Backups, o.Repo, o.Backup)
	}
	return err
}

// Remove deletes a full backup, with its dependents and the WAL that only they needed. It refuses to delete the last full backup.
func (r Runner) Remove(ctx context.Context, repo int, label string) error {
	info, err := r.Info(ctx)
	if err != nil {
		return err
	}
	remaining := 0
	for _, b := range info.Backups {
		if b.Repo == repo && b.Full && b.Label != label {
			remaining++
		}
	}
	if remaining == 0 { // also if the repository was unreadable: a wrong count would delete the WAL of other backups
		return &Error{Command: "expire", Message: label + " is the only full backup that the repository lists, and cannot be deleted"}
	}
	// With --set, pgBackRest ignores dates. Without retention-archive, it would keep all WAL.
	return r.runLogged(ctx, untilStalled, nil, "expire", repoFlag(repo), "--set="+label,
		fmt.Sprintf("--repo%d-retention-archive=%d", repo, remaining))
}

// Verify checks the checksums of all files in a repository. It does not detect WAL that was never archived; see [FindGaps].
func (r Runner) Verify(ctx context.Context, repo int) error {
	out, log := &run.Buffer{Max: maxOutputBytes}, &run.Buffer{Max: maxVerifyLogBytes}
	err := r.run(ctx, untilStalled, out, log, "verify", repoFlag(repo), "--output=text", "--verbose",
		"--log-level-console=off", "--log-level-stderr=info")
	if err != nil {
		return err
	}
	err = parseVerify(out.String())
	if e, ok := errors.AsType[*Error](err); ok {
		info, _ := r.Info(ctx) // without the list, only WAL is named
		e.Found = parseVerifyLog(log.String()+out.String(), repo, info.Backups)
	}
	return err
}

// Info lists the backups of all repositories.
func (r Runner) Info(ctx context.Context) (Info, error) {
	out, err := r.output(ctx, shortTimeout, "info", append([]string{"--output=json"}, r.onlyRepo...)...)
	if err != nil {
		return Info{}, err
	}
	return ParseInfo(out)
}

// Archive lists the WAL in one archive of a repository; see [Backup.Archive].
func (r Runner) Archive(ctx context.Context, repo int, archive string) (Archive, error) {
	return r.readArchive(ctx, repo, archive, "--recurse")
}

// ArchiveOutline is [Runner.Archive] without the WAL segments, so its duration does not grow with their number.
func (r Runner) ArchiveOutline(ctx context.Context, repo int, archive string) (Archive, error) {
	return r.readArchive(ctx, repo, archive)
}

func (r Runner) readArchive(ctx context.Context, repo int, archive string, listFlags ...string) (Archive, error) {
	dir := "archive/" + Stanza + "/" + archive
	a, err := r.listArchive(ctx, repo, dir, listFlags...)
	if err != nil {
		return Archive{}, err
	}
	for timeline := range a.Forks {
		out, err := r.output(ctx, shortTimeout, "repo-get", repoFlag(repo), dir+"/"+wal.HistoryName(timeline))
		if err != nil {
			return Archive{}, err
		}
		stall.Advance(ctx)
		if string(out) == wal.HistoryPlaceholder { // archived by an older version of pgha
			delete(a.Forks, timeline)
			delete(a.HistoryTimes, timeline)
			continue
		}
		a.Forks[timeline], err = wal.ParseFork(out)
		if err != nil {
			return Archive{}, fmt.Errorf("history of timeline %d: %w", timeline, err)
		}
	}
	err = r.readEvidence(ctx, repo, dir, &a)
	return a, err
}

// listArchive parses the WAL listing as pgBackRest prints it.
func (r Runner) listArchive(ctx context.Context, repo int, dir string, flags ...string) (Archive, error) {
	out, in := io.Pipe()
	done := make(chan error, 1)
	go func() {
		done <- r.stream(ctx, untilStalled, in, "repo-ls", append(flags, repoFlag(repo), "--output=json", dir)...)
		_ = in.Close()
	}()
	a, err := ParseArchive(out)
	_, _ = io.Copy(io.Discard, out) // drain, so that pgBackRest can exit
	return a, cmp.Or(<-done, err)
}

// Fingerprint identifies a repository: hosts that get the same value reach the same repository. It fails before [Runner.CreateStanza].
func (r Runner) Fingerprint(ctx context.Context, repo int) (string, error) {
	out, err := r.output(ctx, shortTimeout, "repo-get", repoFlag(repo), "archive/"+Stanza+"/archive.info")
	if err != nil {
		return "", err
	}
	if !bytes.Contains(out, []byte("[backrest]")) { // a wrong passphrase yields garbage about once in 256 times
		return "", newError("repo-get", codeCrypto, "")
	}
	sum := sha256.Sum256(out) // the file contains a unique key
	return hex.EncodeToString(sum[:]), nil
}

func repoFlag(repo int) string { return fmt.Sprintf("--repo=%d", repo) }

// output runs a command and returns its standard output. TestDocumentedCommands finds the calls of output, stream and runLogged by name.
func (r Runner) output(ctx context.Context, timeout time.Duration, command string, args ...string) ([]byte, error) {
	stdout := &run.Buffer{Max: maxOutputBytes}
	err := r.stream(ctx, timeout, stdout, command, args...)
	if err == nil && stdout.Truncated {
		err = fmt.Errorf("the output of pgBackRest %s exceeds %d MB", command, maxOutputBytes>>20)
	}
	return []byte(stdout.String()), err
}

// errorRE matches an error with its indented lines.
var errorRE = regexp.MustCompile(`ERROR: \[\d+\]: .*(\n +.*)*`)

// stream runs a command and streams its standard output.
func (r Runner) stream(ctx context.Context, timeout time.Duration, to io.Writer, command string, args ...string) error {
	head := &run.Buffer{Max: maxLogBytes}
	err := r.run(ctx, timeout, io.MultiWriter(head, to), &run.Buffer{Max: maxLogBytes}, command,
		append(args, "--log-level-console=off", "--log-level-stderr=warn")...)
	// Until it has read its configuration, pgBackRest logs to the standard output.
	if failed := new(Error); errors.As(err, &failed) && failed.Output == "" {
		return newError(command, failed.Code, errorRE.FindString(head.String()))
	}
	return err
}

// runLogged runs a command that only logs, and reports its progress.
func (r Runner) runLogged(ctx context.Context, timeout time.Duration, progress Progress, command string, args ...string) error {
	level := "warn"
	if progress != nil {
		level = "detail"
	}
	log := &progressWriter{progress: progress, log: run.Buffer{Max: maxLogBytes}}
	return r.run(ctx, timeout, log, log, command, append(args, "--log-level-stderr=off", "--log-level-console="+level)...)
}

// lowPriorityCommands always yield CPU and I/O to PostgreSQL. Unlike a cluster restore, they block no client.
var lowPriorityCommands = []string{"backup", "expire", "verify"}

// Environment is pgBackRest's whole environment for this major version of PostgreSQL.
// Nothing is inherited, because a PGBACKREST_… variable would override the configuration file.
func Environment(major int) []string {
	return []string{
		"PATH=/usr/bin:/bin", "LC_ALL=C.UTF-8", "TZ=UTC0", "PGOPTIONS=" + pgsession.SuperuserOptions(major),
		// Otherwise glibc keeps returning the buffers of a block incremental backup to the kernel, which quadruples the page faults.
		fmt.Sprint("MALLOC_TRIM_THRESHOLD_=", 64<<20), fmt.Sprint("MALLOC_MMAP_THRESHOLD_=", 32<<20),
	}
}

func (r Runner) limit(ctx context.Context, timeout time.Duration, command string) (context.Context, context.CancelFunc) {
	switch {
	case timeout != untilStalled:
		return context.WithTimeoutCause(ctx, timeout, fmt.Errorf("the repository did not answer within %s", timeout))
	case command == "backup":
		return context.WithCancel(ctx)
	}
	return stall.WithLimit(ctx, cmp.Or(r.stallLimit, defaultStallLimit))
}

// execute runs the process of a command, and reports its progress. Other short commands are none, because callers poll with them.
func execute(ctx context.Context, cmd *exec.Cmd, timeout time.Duration, command string) error {
	if timeout == untilStalled {
		return pace.RunCommand(ctx, cmd)
	}
	err := cmd.Run()
	if err == nil && (command == "archive-get" || command == "archive-push") {
		stall.Advance(ctx)
	}
	return err
}

// run runs a command and waits for it to exit.
func (r Runner) run(ctx context.Context, timeout time.Duration, out io.Writer, log logBuffer, command string, args ...string) error {
	ctx, cancel := r.limit(ctx, timeout, command)
	defer cancel()
	argv := []string{cmp.Or(r.Program, Program), "--config=" + r.Config, "--stanza=" + Stanza, command}
	if r.lowPriority || slices.Contains(lowPriorityCommands, command) {
		argv = append([]string{"/usr/bin/nice", "-n", "10", "/usr/bin/ionice", "-c", "3"}, argv...)
	}
	isThrottled := timeout == untilStalled && pace.ShareOf(ctx) != pace.Unlimited
	if command == "backup" || isThrottled {
		argv = append(argv, fmt.Sprint("--protocol-timeout=", maxProtocolSeconds))
	}
	argv = append(argv, args...)
	var cmd *exec.Cmd
	if r.Command != nil {
		if _, err := os.Stat(cmp.Or(r.Program, Program)); errors.Is(err, fs.ErrNotExist) {
			return newError(command, codeNotInstalled, err.Error())
		}
		cmd = r.Command(ctx, argv[0], argv[1:]...)
	} else {
		cmd = run.Isolated(ctx, r.User, nil, argv[0], argv[1:]...)
	}
	cmd.Env = Environment(r.Major)
	if r.zoneFile != "" {
		cmd.Env = append(cmd.Env, "TZ=:"+r.zoneFile) // the last value counts
	}
	cmd.Dir = "/"
	priority.LeaveSession(cmd)
	cmd.Stdout, cmd.Stderr = out, log
	run.StopGently(cmd, killDelay)
	err := execute(ctx, cmd, timeout, command)
	var exit *exec.ExitError
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return fmt.Errorf("pgBackRest %s was interrupted: %w", command, context.Cause(ctx))
	case errors.Is(err, fs.ErrNotExist):
		return newError(command, codeNotInstalled, err.Error())
	case !errors.As(err, &exit), !exit.Exited(): // not run, or killed
		return fmt.Errorf("run pgBackRest: %w", err)
	}
	return newError(command, exit.ExitCode(), log.WithEnd())
}

// logBuffer collects pgBackRest's log messages.
type logBuffer interface {
	io.Writer
	WithEnd() string
}

// fileCopiedRE matches the log line for a file that was backed up or restored.
var fileCopiedRE = regexp.MustCompile(` DETAIL: .*, ([0-9.]+)%\)`)

// progressWriter reports progress from DETAIL lines and retains all other lines.
type progressWriter struct {
	progress Progress // may be nil
	log      run.Buffer
	partial  []byte // unterminated line
}

// Write processes complete lines.
func (w *progressWriter) Write(p []byte) (int, error) {
	w.partial = append(w.partial, p...)
	for {
		line, rest, complete := bytes.Cut(w.partial, []byte("\n"))
		if !complete {
			break
		}
		w.handleLine(string(line))
		w.partial = rest
	}
	if len(w.partial) > maxLogBytes { // longer than any real line
		w.handleLine(string(w.partial))
		w.partial = nil
	}
	return len(p), nil
}

func (w *progressWriter) handleLine(line string) {
	if !strings.Contains(line, " DETAIL: ") {
		_, _ = w.log.Write([]byte(line + "\n")) // cannot fail
		return
	}
	if m := fileCopiedRE.FindStringSubmatch(line); m != nil && w.progress != nil {
		if percent, err := strconv.ParseFloat(m[1], 64); err == nil {
			w.progress(percent / 100)
		}
	}
}

// WithEnd returns the retained lines.
func (w *progressWriter) WithEnd() string { return w.log.WithEnd() + string(w.partial) }
