package clients

import (
	"context"
	"embed"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"

	_ "github.com/jackc/pgx/v5/pgxpool" // keeps the dependencies of the pgx application in go.mod
	_ "github.com/lib/pq"               // likewise; version 1.10 is the one in Gitea 1.25
)

//go:embed testdata/*.*
var sources embed.FS

// program describes the application of one client. It runs in a directory with the sources and its configuration.
type program struct {
	client string // as in pgha db url --client
	file   string // receives the configuration
	header string // precedes the configuration in that file
	build  func(ctx context.Context, dir string) error
	run    []string
}

// poolSizes has the default size of each driver's pool. pgx has more connections on a machine with over four cores.
var poolSizes = map[string]int{"asyncpg": 10, "sqlalchemy": 15, "rails": 5, "hikari": 10, "node-postgres": 10, "pgx": 4}

const (
	python    = "/usr/bin/python3" // Debian's, which has the drivers
	classPath = ".:/usr/share/java/HikariCP.jar:/usr/share/java/postgresql.jar:/usr/share/java/slf4j-api.jar:/usr/share/java/slf4j-nop.jar"
	// quickJIT halves the CPU time of a short-lived JVM.
	quickJIT = "-XX:TieredStopAtLevel=1"
)

var programs = []program{
	{client: "libpq", file: "url", build: buildLibpq, run: []string{"./app"}},
	{client: "psycopg2", file: "url", run: []string{python, "app_psycopg2.py"}},
	{client: "psycopg3", file: "configuration.py", run: []string{python, "app_psycopg3.py"}},
	{client: "asyncpg", file: "configuration.py", run: []string{python, "app_asyncpg.py"}},
	{client: "sqlalchemy", file: "configuration.py", run: []string{python, "app_sqlalchemy.py"}},
	{client: "django", file: "configuration.py", run: []string{python, "app_django.py"}},
	{client: "rails", file: "database.yml", run: []string{"/usr/bin/ruby", "app_rails.rb"}},
	{client: "hikari", file: "hikari.properties", build: buildHikari, run: []string{"java", quickJIT, "-cp", classPath, "AppHikari"}},
	{client: "node-postgres", file: "configuration.js", build: buildNode, run: []string{"node", "app_node.js"}},
	{client: "pgx", file: "configuration.go", header: "package main\n\n", build: buildGo("app_pgx.go"), run: []string{"./app"}},
	{client: "go-pq", file: "configuration.go", header: "package main\n\n", build: buildGo("app_pq.go"), run: []string{"./app"}},
}

// Names lists the clients that have an application.
func Names() []string {
	var names []string
	for _, p := range programs {
		names = append(names, p.client)
	}
	return names
}

// install creates dir with everything that the application needs to run.
func (p program) install(ctx context.Context, dir, configuration string, ca []byte) error {
	files, err := fs.Sub(sources, "testdata")
	if err != nil {
		return err
	}
	if err := os.CopyFS(dir, files); err != nil {
		return fmt.Errorf("copy the sources: %w", err)
	}
	if err := os.WriteFile(filepath.Join(dir, "pgha-ca.crt"), ca, 0o600); err != nil {
		return fmt.Errorf("write the CA: %w", err)
	}
	if err := os.WriteFile(filepath.Join(dir, p.file), []byte(p.header+configuration), 0o600); err != nil {
		return fmt.Errorf("write the configuration: %w", err)
	}
	if p.build == nil {
		return nil
	}
	return p.build(ctx, dir)
}

func buildLibpq(ctx context.Context, dir string) error {
	return runIn(ctx, dir, "gcc", "-o", "app", "app_libpq.c", "-lpq")
}

func buildHikari(ctx context.Context, dir string) error {
	return runIn(ctx, dir, "javac", "-J"+quickJIT, "-cp", classPath, "AppHikari.java")
}

// buildGo builds in this process's directory, so that pgha's go.mod selects the version of the driver.
func buildGo(source string) func(context.Context, string) error {
	return func(ctx context.Context, dir string) error {
		return runIn(ctx, "", "env", "CGO_ENABLED=0", "go", "build", "-trimpath", "-ldflags=-s -w", "-o", filepath.Join(dir, "app"),
			filepath.Join(dir, source), filepath.Join(dir, "application.go"), filepath.Join(dir, "configuration.go"))
	}
}

func buildNode(ctx context.Context, dir string) error {
	modules, err := UnpackNodePostgres(ctx, dir)
	if err != nil {
		return err
	}
	return os.Rename(modules, filepath.Join(dir, "node_modules"))
}

// UnpackNodePostgres unpacks Debian's node-postgres in dir, and returns the directory of the modules. The package cannot be installed
// beside a Node.js that is not Debian's.
func UnpackNodePostgres(ctx context.Context, dir string) (string, error) {
	err := runIn(ctx, dir, "apt-get", "download", "-o", "APT::Sandbox::User=root", "-o", "Acquire::Retries=5", "node-pg", "node-split2")
	if err != nil {
		return "", err
	}
	if err := runIn(ctx, dir, "sh", "-c", "for package in *.deb; do dpkg -x $package . || exit; done"); err != nil {
		return "", err
	}
	return filepath.Join(dir, "usr/share/nodejs"), nil
}

func runIn(ctx context.Context, dir, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", cmd, err, out)
	}
	return nil
}
