package clients

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
)

// Route is the way on which a client reaches the cluster.
type Route string

// The routes.
const (
	HostList     Route = "list"
	Floating     Route = "floating"
	LoadBalancer Route = "balancer"
)

// Routes lists all routes.
var Routes = []Route{HostList, Floating, LoadBalancer}

// These addresses have no permanent neighbour entry in the lab, so the floating address needs its announcements.
const floatingAddr, balancerAddr = "10.123.0.100", "10.123.0.200"

var dataNodes = []string{"n1", "n2"}

// SQL runs a script as the superuser on the primary, in the testbed's database, and returns the unaligned output.
type SQL func(ctx context.Context, script string) (string, error)

// Matrix is a set of applications, each with the configuration for one route, in a lab with the data nodes n1 and n2.
type Matrix struct {
	lab      *lab.Lab
	dir      string
	ca       []byte
	sql      SQL
	logFile  *os.File
	log      *slog.Logger
	balancer *balancer // nil without the route LoadBalancer

	applications []application
	batchJobs    []batchJob
	started      int // the number of processes so far
}

// application is an installed program.
type application struct {
	program
	route         Route
	dir           string
	configuration string
}

// New creates the tables and one database user for each client. The applications and their log, clients.log, are kept below dir.
func New(ctx context.Context, l *lab.Lab, dir string, ca []byte, sql SQL) (*Matrix, error) {
	if _, err := sql(ctx, createScript()); err != nil {
		return nil, fmt.Errorf("create the clients' tables and users: %w", err)
	}
	file, err := os.Create(filepath.Join(dir, "clients.log"))
	if err != nil {
		return nil, fmt.Errorf("create the clients' log: %w", err)
	}
	return &Matrix{lab: l, dir: dir, ca: ca, sql: sql, logFile: file, log: slog.New(slog.NewTextHandler(file, nil))}, nil
}

// Stop ends the load balancer's probes and closes the log.
func (m *Matrix) Stop() {
	if m.balancer != nil {
		m.balancer.stop()
	}
	_ = m.logFile.Close() // the log is unbuffered
}

// User returns a client's database user. Each client has its own, because the printed SQL may change a user's settings.
func User(client string) string { return "client_" + strings.ReplaceAll(client, "-", "_") }

// Add installs the application of a client with its configuration for a route.
func (m *Matrix) Add(ctx context.Context, client string, route Route, configuration string) error {
	a, err := m.install(ctx, client, route, configuration)
	if err == nil {
		m.applications = append(m.applications, a)
	}
	return err
}

func (m *Matrix) install(ctx context.Context, client string, route Route, configuration string) (application, error) {
	i := slices.Index(Names(), client)
	if i < 0 {
		return application{}, fmt.Errorf("there is no application for %s", client)
	}
	dir, err := os.MkdirTemp(m.dir, client+"-"+string(route)+"-")
	if err == nil {
		err = programs[i].install(ctx, dir, configuration, m.ca)
	}
	if err != nil {
		return application{}, fmt.Errorf("install the application for %s: %w", client, err)
	}
	return application{programs[i], route, dir, configuration}, nil
}

// FirstHost returns the data node that the lists of hosts name first.
func (m *Matrix) FirstHost() string {
	for _, a := range m.applications {
		first := strings.Index(a.configuration, m.lab.Host(dataNodes[0]).Addr().String())
		second := strings.Index(a.configuration, m.lab.Host(dataNodes[1]).Addr().String())
		if second >= 0 && second < first {
			return dataNodes[1]
		}
	}
	return dataNodes[0]
}

func (m *Matrix) secondHost() *lab.Host {
	return m.lab.Host(dataNodes[1-slices.Index(dataNodes, m.FirstHost())])
}

// environment returns the variables of an application. Its time zone is neither UTC nor the server's, so that a lost zone shifts a value.
func environment() []string { return []string{"PGPASSWORD=" + testbed.AppPassword, "TZ=Asia/Kolkata"} }
