package programs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"pgha/internal/base/apt"
	"pgha/internal/base/python"
	"pgha/internal/base/run"
	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
	"pgha/supervisor"
)

// errPatroniUnfit tells a failed trial from one that could not run, as on a full disk.
var errPatroniUnfit = errors.New("the new Patroni would not start")

// CheckInstallation returns an error if apt must not proceed, and writes warnings to out. It needs no daemon.
func CheckInstallation(ctx context.Context, p config.Paths, next apt.Installation, out io.Writer) error {
	return errors.Join(checkServerPackages(next, primaryMajor(p), out), checkPatroniPackage(ctx, next, out))
}

// checkServerPackages only warns a script, which may restart the server next.
func checkServerPackages(next apt.Installation, major int, out io.Writer) error {
	names := strings.Join(next.ServerPackages(major), ", ")
	const risk = "new sessions and replication can fail until PostgreSQL restarts"
	switch {
	case names == "":
	case next.Asks:
		return fmt.Errorf("%w (%s), so %s: first run pgha switchover, or use pgha upgrade postgres. To install anyway, give apt --yes",
			apt.ErrPrimaryInUse, names, risk)
	default:
		fmt.Fprintf(out, "pgha: warning: apt replaces files of the running primary (%s), so %s: pgha status names the command\n", names, risk)
	}
	return nil
}

// checkPatroniPackage refuses to replace a Patroni that starts by one that does not.
func checkPatroniPackage(ctx context.Context, next apt.Installation, out io.Writer) error {
	archive := next.Archives["patroni"]
	if archive == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, StartTimeout)
	defer cancel()
	err := tryPatroni(ctx, archive)
	if err == nil {
		return nil
	}
	if !errors.Is(err, errPatroniUnfit) || changesPatroniEnvironment(next) || tryPatroni(ctx, "") != nil {
		fmt.Fprintf(out, "pgha: warning: the trial of the new Patroni is inconclusive (%v): check pgha status before this host reboots\n", err)
		return nil
	}
	return fmt.Errorf("%w: upgrade pgha first, or run apt-mark hold patroni and update the rest with apt", err)
}

// changesPatroniEnvironment reports whether the new Patroni will run with other libraries or patches than a trial can use.
func changesPatroniEnvironment(next apt.Installation) bool {
	for name := range next.Archives {
		if name == "pgha" || strings.HasPrefix(name, "python3") {
			return true
		}
	}
	return false
}

// tryPatroni applies the patches to the Patroni in a package file, or to the installed one if archive is "".
func tryPatroni(ctx context.Context, archive string) error {
	private, err := os.MkdirTemp("", "pgha-patroni")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(private) }()
	dir := private
	if archive != "" {
		root := filepath.Join(private, "root") // dpkg-deb changes its mode
		if _, err := run.Output(ctx, "dpkg-deb", "--extract", archive, root); err != nil {
			return err
		}
		dir = filepath.Join(root, "usr/lib/python3/dist-packages") // Python prefers the modules beside its script
	}
	if err := patroni.WriteLauncher(dir); err != nil {
		return err
	}
	interpreter, args, err := patroni.Interpreter(patroni.BinaryPath)
	if err != nil {
		return err
	}
	cmd := run.Command(ctx, interpreter, append(args, python.LauncherFlags, filepath.Join(dir, "launcher.py"), "--version")...)
	cmd.Env = append([]string{"PGHA_LAUNCHER=trial"}, supervisor.PlainEnv...)
	if err := patroni.CheckPatches(cmd); err != nil {
		return fmt.Errorf("%w (%w)", errPatroniUnfit, err)
	}
	return nil
}
