package pgbackrest

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"

	"pgha/internal/base/fsx"
)

// ErrDamaged reports an attachment that pgBackRest cannot decrypt.
var ErrDamaged = errors.New("the file is damaged")

// codeMissing is the exit status of repo-get --ignore-missing for a missing file.
const codeMissing = 1

// attachmentName is within the file names that PostgreSQL requires every archive command to accept: up to 64 letters,
// digits and dots. The prefix keeps attachments apart from WAL and history files.
var attachmentName = regexp.MustCompile(`^pgha\.[a-z0-9.]{1,59}$`)

// Attach stores a file in the WAL archive of every configured repository, and replaces an earlier file of that name.
// The file stays until the last backup of this major version expires. PostgreSQL's user can read it.
// Calls with the same name must not overlap.
//
// The only other documented way to store data is the command annotate. It needs the backup lock, which a running backup
// holds for hours, and it rewrites backup.info, which a backup on another host may be writing.
func (r Runner) Attach(ctx context.Context, name string, data []byte) error {
	return r.attach(ctx, name, data)
}

func (r Runner) attach(ctx context.Context, name string, data []byte, options ...string) error {
	if !attachmentName.MatchString(name) {
		return fmt.Errorf("the attachment name %q does not match %s", name, attachmentName)
	}
	file := filepath.Join(filepath.Dir(r.Config), name) // pgBackRest can read this directory from its sandbox
	if err := fsx.WriteFile(file, data, 0o644, fsx.KeepOwner, fsx.KeepOwner); err != nil {
		return err
	}
	return errors.Join(r.runLogged(ctx, shortTimeout, nil, "archive-push", append(options, file)...), os.Remove(file))
}

// aliveName is the attachment that [Runner.MarkAlive] replaces.
const aliveName = "pgha.alive"

// MarkAlive renews [Archive.Alive] in every configured repository, by the same way that WAL takes.
func (r Runner) MarkAlive(ctx context.Context) error {
	return r.Attach(ctx, aliveName, []byte("alive\n"))
}

// Attachments lists the paths of the files that [Runner.Attach] stored, in the archives of all major versions.
func (r Runner) Attachments(ctx context.Context, repo int) ([]string, error) {
	archives, err := r.paths(ctx, repo, "archive/"+Stanza, `^[0-9]+-[0-9]+$`)
	if err != nil {
		return nil, err
	}
	var all []string
	for _, dir := range archives {
		files, err := r.paths(ctx, repo, dir, attachmentName.String())
		if err != nil {
			return nil, err
		}
		all = append(all, files...)
	}
	return all, nil
}

// paths lists the entries of a repository's directory whose names match filter, except for unfinished files.
func (r Runner) paths(ctx context.Context, repo int, dir, filter string) (paths []string, err error) {
	out, err := r.output(ctx, shortTimeout, "repo-ls", repoFlag(repo), "--filter="+filter, dir)
	for name := range strings.FieldsSeq(string(out)) {
		if !strings.HasSuffix(name, ".tmp") {
			paths = append(paths, path.Join(dir, name))
		}
	}
	return paths, err
}

// Attachment reads a file that [Runner.Attachments] listed. The error may be fs.ErrNotExist or [ErrDamaged].
func (r Runner) Attachment(ctx context.Context, repo int, file string) ([]byte, error) {
	return r.readFile(ctx, repo, file)
}

// BackupFile reads a file that an earlier version of pgha stored in a backup's directory, without pgBackRest's encryption.
// The error may be fs.ErrNotExist.
func (r Runner) BackupFile(ctx context.Context, repo int, backup, name string) ([]byte, error) {
	return r.readFile(ctx, repo, path.Join("backup", Stanza, backup, name), "--raw")
}

func (r Runner) readFile(ctx context.Context, repo int, file string, options ...string) ([]byte, error) {
	out, err := r.output(ctx, shortTimeout, "repo-get", append(options, repoFlag(repo), "--ignore-missing", file)...)
	if e, ok := errors.AsType[*Error](err); ok {
		switch {
		case e.Code == codeMissing:
			return nil, fmt.Errorf("read %s: %w", file, fs.ErrNotExist)
		case e.Code == codeCrypto && !strings.Contains(e.Output, "certificate"): // TLS errors have the same code
			return nil, fmt.Errorf("read %s: %w", file, ErrDamaged)
		}
	}
	return out, err
}
