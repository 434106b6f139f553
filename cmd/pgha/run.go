package main

import (
	"context"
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
	"pgha/internal/base/host"
	"pgha/internal/daemon"
	"pgha/internal/host/logs"
	"pgha/internal/model/config"
	"pgha/internal/ops/upgrade"
	"pgha/internal/ui/bundle"
	"pgha/internal/ui/doctor"
	"pgha/internal/ui/web"
	"pgha/systemd"
)

func runCommand() *cli.Command {
	return &cli.Command{
		Name: "run", Category: "daemon",
		Usage: "run this host's node in the foreground (the systemd unit does this)",
		Flags: []cli.Flag{&cli.BoolFlag{Name: "check", Usage: "only see whether this program could run it"}},
		Action: func(c *cli.Context) error {
			if err := host.CheckRoot(); err != nil {
				return err
			}
			if c.Bool("check") {
				return upgrade.Check(config.DefaultPaths())
			}
			nameProcess()
			return runNode(c.Context, config.DefaultPaths(), os.Stderr)
		},
	}
}

// nameProcess has ps, top and pkill know this process as pgha, whatever the file is
// called that it was executed from.
func nameProcess() { _ = os.WriteFile("/proc/self/comm", []byte("pgha"), 0) }

// runNode runs the daemon until ctx ends. The log goes to w as text, or to systemd's
// journal if w leads there, and to the log file as JSON, where pgha logs reads it.
func runNode(ctx context.Context, paths config.Paths, w io.Writer) error {
	// Keys and passwords are in this process's memory. A program that it starts is
	// as usual again, the next pgha after an upgrade too.
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil {
		return fmt.Errorf("keep memory out of core dumps: %w", err)
	}
	cfg, err := config.Load(paths.Config())
	if err != nil {
		return err
	}
	var level slog.Level
	if err := level.UnmarshalText([]byte(cfg.Log.Level)); err != nil {
		return fmt.Errorf("read log level: %w", err)
	}
	file := &lumberjack.Logger{Filename: paths.DaemonLog(), MaxSize: 20, MaxBackups: 5}
	defer func() { _ = file.Close() }() // it is written through; nothing is lost
	opts := &slog.HandlerOptions{Level: level}
	kept := slog.NewJSONHandler(file, opts)
	var shown slog.Handler = slog.NewTextHandler(w, opts)
	if w == os.Stderr && logs.InJournal() { // with fields there, and not once more as text
		shown = logs.NewJournal(level, shown)
	}
	log := slog.New(slog.NewMultiHandler(shown, kept))
	image, err := upgrade.Begin(ctx, paths, log)
	if err != nil {
		return err
	}
	n, err := daemon.Open(daemon.Options{
		Paths: paths, Log: log, Foreground: !systemd.Available() || os.Getenv("INVOCATION_ID") == "", Image: image, Doctor: daemonDoctor{},
		Bundle: func(ctx context.Context, w io.Writer) error { return bundle.WritePart(ctx, paths, w) },
		// The page asks the daemon as the command line does.
		Page: func(n *daemon.Daemon) (http.Handler, error) {
			return web.New(web.Options{
				Source: api.NewLocal(paths), Access: n.Server, Log: log,
				Examine: func(ctx context.Context) ([]web.Finding, error) { return examineForPage(ctx, n) },
			})
		},
	})
	if err != nil {
		// Whoever started it is told by the error; pgha status finds it in the file.
		slog.New(kept).Error("cannot start", "component", "pgha", "err", err)
		return image.Ended(ctx, err)
	}
	return image.Ended(ctx, n.Run(ctx))
}

// daemonDoctor is the doctor that a daemon has.
type daemonDoctor struct{}

// Examine looks at the daemon's own node.
func (daemonDoctor) Examine(ctx context.Context, n *daemon.Daemon) (any, error) {
	return doctor.Collect(ctx, n.Paths, n)
}

// Diagnose judges the whole cluster.
func (daemonDoctor) Diagnose(ctx context.Context, n *daemon.Daemon) (any, error) {
	return doctor.Run(ctx, n)
}

func versionCommand() *cli.Command {
	return &cli.Command{
		Name: "version", Usage: "print the version", Flags: []cli.Flag{jsonFlag},
		Action: func(c *cli.Context) error {
			if c.Bool("json") {
				return outputJSON(c, upgrade.Self(runtime.Version()))
			}
			printVersion(c.App.Writer)
			return nil
		},
	}
}

func printVersion(w io.Writer) { fmt.Fprintf(w, "pgha %s (%s)\n", api.Version, runtime.Version()) }
