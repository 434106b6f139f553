package pgbackrest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
)

// codeMissing is how repo-get ends for a file that it was told may be missing.
const codeMissing = 1

// Attach stores something of the caller's beside a backup, which is removed with it. It
// stands there as it is: encrypting it is the caller's.
func (r Runner) Attach(ctx context.Context, repo int, backup, name string, data []byte) error {
	r.in = bytes.NewReader(data)
	_, err := r.ask(ctx, short, "repo-put", at(repo), "--raw", attached(backup, name))
	return err
}

// Attached reads what [Runner.Attach] has stored; fs.ErrNotExist where there is nothing.
func (r Runner) Attached(ctx context.Context, repo int, backup, name string) ([]byte, error) {
	out, err := r.ask(ctx, short, "repo-get", at(repo), "--raw", "--ignore-missing", attached(backup, name))
	var e *Error
	if errors.As(err, &e) && e.Code == codeMissing {
		return nil, fmt.Errorf("there is no %s beside the backup %s: %w", name, backup, fs.ErrNotExist)
	}
	return out, err
}

func attached(backup, name string) string { return "backup/" + Stanza + "/" + backup + "/" + name }
