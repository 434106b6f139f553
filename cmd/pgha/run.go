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

// logCannotStart is the message in the log of a daemon that exits at its start.
const logCannotStart = "cannot start"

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

// runNode runs the daemon until ctx is done. It logs as text to w, or to the systemd journal if w is connected to it, and as JSON
// to the file that pgha logs reads.
func runNode(ctx context.Context, paths config.Paths, w io.Writer) error {
	// This process holds keys and passwords in memory. Exec resets the flag, both for child processes and for the next pgha after
	// an upgrade.
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil {
		return fmt.Errorf("keep memory out of core dumps: %w", err)
	}
	cfg, err := config.Load(paths.Config())
	if err != nil {
		if all := install.CheckStart(paths); all != nil && !errors.Is(all, config.ErrNoNode) {
			return all
		}
		return err
	}
	var level slog.Level
	if err := level.UnmarshalText([]byte(cfg.Log.Level)); err != nil {
		return fmt.Errorf("read log level: %w", err)
	}
	file := &lumberjack.Logger{Filename: paths.DaemonLog(), MaxSize: 20, MaxBackups: 5}
	defer func() { _ = file.Close() }() // writes are unbuffered, so nothing is lost
	opts := &slog.HandlerOptions{Level: level}
	fileHandler := slog.NewJSONHandler(file, opts)
	var consoleHandler slog.Handler = slog.NewTextHandler(w, opts)
	if w == os.Stderr && logs.StderrIsJournal() { // structured entries replace the text
		consoleHandler = logs.NewJournal(level, consoleHandler)
	}
	log := slog.New(slog.NewMultiHandler(consoleHandler, fileHandler))
	image, err := upgrade.LoadImage(ctx, paths, log)
	if err != nil {
		return err
	}
	n, err := daemon.Open(daemon.Options{
		Paths: paths, Log: log, Foreground: !systemd.Available() || os.Getenv("INVOCATION_ID") == "", Image: image, Doctor: daemonDoctor{},
		Bundle: func(ctx context.Context, w io.Writer) error { return bundle.WriteNodeArchive(ctx, paths, w) },
		// The web page uses the same local API as the command line.
		Page: func(n *daemon.Daemon) (http.Handler, error) {
			return web.New(web.Options{
				Source: api.NewLocal(paths), Access: n.Server, Log: log, Commands: pageCommands(),
				Doctor: func(ctx context.Context) ([]web.Finding, error) { return collectWebFindings(ctx, n) },
			})
		},
	})
	if err != nil {
		// The caller prints the error. Log it only to the file, for pgha status.
		slog.New(fileHandler).Error(logCannotStart, "component", "pgha", "err", err)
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
