package programs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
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

// replacementRisk is the effect of replacing the files of a running server.
const replacementRisk = "new sessions and replication can fail until PostgreSQL restarts"

// CheckInstallation returns an error if apt must not proceed, and writes warnings to out. It needs no daemon.
func CheckInstallation(ctx context.Context, p config.Paths, next apt.Installation, out io.Writer) error {
	return errors.Join(checkServerPackages(next, primaryMajor(p)), checkPatroniPackage(ctx, next, out))
}

// checkServerPackages never refuses a script: see [SparePrimary].
func checkServerPackages(next apt.Installation, major int) error {
	names := strings.Join(next.ServerPackages(major), ", ")
	if names == "" || !next.Asks {
		return nil
	}
	return fmt.Errorf("%w (%s), so %s: first run pgha switchover, or use pgha upgrade postgres. With --yes, apt switches over if it can, "+
		"and installs in any case", apt.ErrPrimaryInUse, names, replacementRisk)
}

// SparePrimary calls switchOver if apt is about to replace files of this host's primary. A failure is only a warning: a script relies
// on the installation, and may restart the server next.
func SparePrimary(p config.Paths, next apt.Installation, out io.Writer, switchOver func() error) {
	sparePrimary(next.ServerPackages(primaryMajor(p)), out, switchOver)
}

func sparePrimary(packages []string, out io.Writer, switchOver func() error) {
	if len(packages) == 0 {
		return
	}
	names := strings.Join(packages, ", ")
	fmt.Fprintf(out, "pgha: switching over, because apt would replace files of the running primary (%s)\n", names)
	if err := switchOver(); err != nil {
		fmt.Fprintf(out, "pgha: warning: the switchover has failed (%v), so %s: pgha status names the command\n", err, replacementRisk)
	}
}

// checkPatroniPackage refuses to replace a Patroni that starts by one that does not.
func checkPatroniPackage(ctx context.Context, next apt.Installation, out io.Writer) error {
	if next.Archives["patroni"] == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, StartTimeout)
	defer cancel()
	archives := patroniArchives(next)
	var err error
	if next.Archives["pgha"] != "" {
		err = askNewPgha(ctx, next.Archives["pgha"], archives, out)
	} else {
		err = tryPatroni(ctx, archives)
	}
	if err == nil {
		return nil
	}
	// The new modules may need the new interpreter, which a trial cannot use.
	if !errors.Is(err, errPatroniUnfit) || archives["python3"] != "" || tryPatroni(ctx, nil) != nil {
		fmt.Fprintf(out, "pgha: warning: the trial of the new Patroni is inconclusive (%v): check pgha status before this host reboots\n", err)
		return nil
	}
	return fmt.Errorf("%w: upgrade pgha first, or run apt-mark hold patroni and update the rest with apt", err)
}

// patroniArchives returns the new packages that Patroni will run with, by name.
func patroniArchives(next apt.Installation) map[string]string {
	archives := maps.Clone(next.Archives)
	maps.DeleteFunc(archives, func(name, _ string) bool {
		return name != "patroni" && name != "python3" && !strings.HasPrefix(name, "python3-")
	})
	return archives
}

// askNewPgha leaves the trial to the pgha in a package file, because its patches are the ones that must fit.
func askNewPgha(ctx context.Context, pgha string, archives map[string]string, out io.Writer) error {
	private, err := os.MkdirTemp("", "pgha-package")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(private) }()
	root := filepath.Join(private, "root") // dpkg-deb changes its mode
	if _, err := run.Output(ctx, "dpkg-deb", "--extract", pgha, root); err != nil {
		return err
	}
	input := []string{"VERSION 2", ""}
	for name, file := range archives {
		input = append(input, name+" - < 1 "+file)
	}
	cmd := run.Command(ctx, filepath.Join(root, "usr/bin/pgha"), "host-task", apt.HookTask)
	cmd.Stdin = strings.NewReader(strings.Join(input, "\n"))
	cmd.Stdout = out
	err = cmd.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == apt.HookRefusal {
		return fmt.Errorf("%w with the new pgha, whose patches it does not fit", errPatroniUnfit)
	}
	return err
}

// tryPatroni applies the patches to the Patroni that the package files would install, or to the installed one if there are none.
func tryPatroni(ctx context.Context, archives map[string]string) error {
	private, err := os.MkdirTemp("", "pgha-patroni")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(private) }()
	dir := private
	for _, archive := range archives {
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
