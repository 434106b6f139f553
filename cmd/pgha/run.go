package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"runtime"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"
	"gopkg.in/natefinch/lumberjack.v2"

	"pgha/api"
	"pgha/internal/daemon"
	"pgha/internal/host/logs"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
	"pgha/internal/ops/upgrade"
	"pgha/internal/ui/bundle"
	"pgha/internal/ui/doctor"
	"pgha/internal/ui/web"
	"pgha/systemd"
)

// settleTime is how long the daemon must run until the error of its previous exit no longer explains the next one.
const settleTime = 30 * time.Second

func runCommand() *cli.Command {
	return &cli.Command{
		Name:  "run",
		Usage: "run this host's node in the foreground (the systemd unit does this)",
		Flags: []cli.Flag{&cli.BoolFlag{Name: "check", Usage: "only check that this binary can run the node"}},
		Action: asRoot(func(c *cli.Context) error {
			if c.Bool("check") {
				return install.CheckStart(config.DefaultPaths())
			}
			setProcessName()
			return runNode(c.Context, config.DefaultPaths(), os.Stderr)
		}),
	}
}

// setProcessName makes ps, top and pkill see this process as pgha, regardless of the executable's file name.
func setProcessName() { _ = os.WriteFile("/proc/self/comm", []byte("pgha"), 0) }

// runNode runs the daemon until ctx is done, and leaves the reason of a failure for pgha status. It logs as text to w, or to the
// systemd journal if w is connected to it, and as JSON to the file that pgha logs reads.
func runNode(ctx context.Context, paths config.Paths, w io.Writer) error {
	if _, err := config.LoadState(paths); errors.Is(err, config.ErrNoNode) { // such a host gets no lock file
		return err
	}
	unlock, err := config.LockDaemon(paths) // before any file is repaired: a reset may be moving them aside
	if err != nil {
		return err
	}
	defer unlock()
	repaired := install.RestoreIdentity(paths)
	level := slog.LevelInfo
	if cfg, err := config.Load(paths.Config()); err == nil { // daemon.Open reports the error, with the node's other faults
		_ = level.UnmarshalText([]byte(cfg.Log.Level)) // Load has validated it
	}
	file := &lumberjack.Logger{Filename: paths.DaemonLog(), MaxSize: 20, MaxBackups: 5}
	defer func() { _ = file.Close() }() // writes are unbuffered, so nothing is lost
	opts := &slog.HandlerOptions{Level: level}
	fileHandler := slog.NewJSONHandler(file, opts)
	var consoleHandler slog.Handler = slog.NewTextHandler(w, opts)
	if w == os.Stderr && logs.StderrIsJournal() { // structured entries replace the text
		consoleHandler = logs.NewJournal(level, consoleHandler)
	}
	settled := time.AfterFunc(settleTime, func() { doctor.ForgetExit(paths) })
	err = runDaemon(ctx, paths, slog.New(slog.NewMultiHandler(consoleHandler, fileHandler)), repaired)
	settled.Stop()
	switch {
	case err == nil || ctx.Err() != nil || errors.As(err, new(*upgrade.Reexec)):
		doctor.ForgetExit(paths)
	case !errors.Is(err, config.ErrNoNode):
		slog.New(fileHandler).Error("exited", "component", "pgha", "err", err) // the caller prints it to the console
		if !isForeground() {
			doctor.RecordExit(paths, err)
		}
	}
	return err
}

// isForeground reports whether this process runs without a systemd unit, so that its caller sees its error.
func isForeground() bool { return !systemd.Available() || os.Getenv("INVOCATION_ID") == "" }

// runDaemon opens and runs the daemon. repaired describes the files that were restored for it.
func runDaemon(ctx context.Context, paths config.Paths, log *slog.Logger, repaired []string) error {
	// This process holds keys and passwords in memory. Exec resets the flag, both for child processes and for the next pgha after
	// an upgrade.
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil {
		return fmt.Errorf("keep memory out of core dumps: %w", err)
	}
	image, err := upgrade.LoadImage(ctx, paths, log)
	if err != nil {
		return err
	}
	n, err := daemon.Open(daemon.Options{
		Paths: paths, Log: log, Foreground: isForeground(), Image: image, Doctor: daemonDoctor{},
		Repaired: repaired,
		Bundle:   func(ctx context.Context, w io.Writer) error { return bundle.WriteNodeArchive(ctx, paths, w) },
		// The web page uses the same local API as the command line.
		Page: func(n *daemon.Daemon) (http.Handler, error) {
			return web.New(web.Options{
				Source: api.NewLocal(paths), Access: n.Server, Log: log, Commands: pageCommands(), Databases: listWebDatabases,
				Doctor: func(ctx context.Context) ([]web.Finding, error) { return collectWebFindings(ctx, n) },
			})
		},
	})
	if err != nil {
		return image.HandleExit(ctx, err)
	}
	return image.HandleExit(ctx, n.Run(ctx))
}

// daemonDoctor gives the daemon access to package doctor.
type daemonDoctor struct{}

// Examine inspects the local node.
func (daemonDoctor) Examine(ctx context.Context, n *daemon.Daemon) (any, error) {
	return doctor.Collect(ctx, n.Paths, n)
}

// Diagnose evaluates the whole cluster.
func (daemonDoctor) Diagnose(ctx context.Context, n *daemon.Daemon) (any, error) {
	return doctor.Run(ctx, n)
}

func versionCommand() *cli.Command {
	return &cli.Command{
		Name: "version", Usage: "print the version", Flags: []cli.Flag{jsonFlag},
		Action: func(c *cli.Context) error {
			return outputResult(c, upgrade.Self(runtime.Version()), "%s", versionLine())
		},
	}
}

func versionLine() string { return fmt.Sprintf("pgha %s (%s)\n", api.Version, runtime.Version()) }
