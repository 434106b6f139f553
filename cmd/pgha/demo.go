package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/apt"
	"pgha/internal/lab/demobed"
	"pgha/internal/lab/netlab"
	"pgha/internal/model/cluster"
	"pgha/internal/node/install"
	"pgha/internal/pg/drivers"
	"pgha/internal/pg/pgbackrest"
	"pgha/internal/setup"
)

func demoCommand() *cli.Command {
	return &cli.Command{
		Name:  "demo",
		Usage: "run a real three-node cluster on this machine, cut its primary's power, and show the failover",
		Description: "The hosts are network namespaces; PostgreSQL, Patroni, HAProxy, pgBackRest, etcd and nftables are real.\n" +
			"The demo installs missing packages and changes nothing else on this machine.",
		Flags:  []cli.Flag{yesFlag},
		Action: asRoot(runDemo),
	}
}

func runDemo(c *cli.Context) (err error) {
	plan, err := install.PlanPackages(c.Context, 0, apt.PGDG{})
	if err != nil {
		return err
	}
	if _, err := os.Stat(pgbackrest.Program); err != nil {
		plan.Packages = append(plan.Packages, apt.Package{Name: "pgbackrest", Purpose: "creates backups"})
	}
	if len(plan.Packages) > 0 {
		if err := confirm(c.Context, c.Bool("yes"), fmt.Sprintf("The demo installs %s with the distribution's package manager. Continue?",
			setup.PackageNames(plan.Packages))); err != nil {
			return err
		}
		if err := plan.Install(c.Context, os.Stderr); err != nil {
			return err
		}
	}
	bin, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find the path of this binary: %w", err)
	}
	dir, err := os.MkdirTemp("", "pgha-demo-")
	if err != nil {
		return fmt.Errorf("create directory: %w", err)
	}
	// The PostgreSQL user must be able to traverse dir.
	if err := os.Chmod(dir, 0o711); err != nil {
		return fmt.Errorf("set mode of directory: %w", err)
	}
	lab, err := netlab.New(netlab.Options{Dir: dir})
	if err != nil {
		return errors.Join(err, os.RemoveAll(dir))
	}
	defer func() { err = errors.Join(err, lab.Close(), os.RemoveAll(dir)) }()
	d := demo{bed: demobed.New(lab, dir, bin), progress: newProgress(), bin: bin, out: c.App.Writer}
	if err := d.run(c.Context); err != nil {
		if c.Context.Err() != nil {
			return errors.New("interrupted; everything is cleaned up")
		}
		return err
	}
	if isTerminal(os.Stdout) && isTerminal(os.Stdin) {
		d.waitForInterrupt(c.Context)
	}
	return nil
}

type demo struct {
	bed      *demobed.Bed
	progress *progress
	bin      string
	out      io.Writer
}

func (d *demo) run(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, 15*time.Minute, errors.New("the demo took longer than 15 minutes"))
	defer cancel()
	if err := d.createCluster(ctx); err != nil {
		return err
	}
	if err := d.checkProxies(ctx); err != nil {
		return err
	}
	s, err := d.bed.WaitHealthy(ctx, "witness")
	if err != nil {
		return err
	}
	oldPrimary := s.Leader
	survivor := "n1"
	if oldPrimary == "n1" {
		survivor = "n2"
	}
	d.progress.printf("two applications connect to %s, with the timers that pgha db url prints (TLS, verify-full)", oldPrimary)
	clients, err := d.startClients(ctx, oldPrimary, survivor)
	if err != nil {
		return err
	}
	defer clients.stop()
	if err := d.awaitCommits(ctx, clients, "an application writes through %s"); err != nil {
		return err
	}
	d.progress.printf("cutting the power of %s, the primary", oldPrimary)
	if err := d.bed.PowerOff(oldPrimary); err != nil {
		return err
	}
	if s, err = d.bed.WaitStatus(ctx, survivor, survivor+" to become the primary",
		func(s api.Status) bool { return s.Leader == survivor }); err != nil {
		return err
	}
	d.progress.printf("failover complete: %s is the primary", survivor)
	showDemoStatus(d.out, s)
	// The host stays off meanwhile, because its return would reset the old sessions and so shorten the wait.
	if err := d.awaitCommits(ctx, clients, "the application writes again through %s"); err != nil {
		return err
	}

	d.progress.printf("powering %s on again", oldPrimary)
	if err := d.bed.PowerOn(ctx, oldPrimary); err != nil {
		return err
	}
	if s, err = d.bed.WaitHealthy(ctx, oldPrimary); err != nil {
		return err
	}
	writes := clients.stop()
	lost, err := d.bed.LostCommits(ctx, survivor, writes)
	if err != nil {
		return err
	}
	d.progress.printf("%s has automatically rejoined as a replica", oldPrimary)
	showDemoStatus(d.out, s)
	if len(lost) > 0 {
		return fmt.Errorf("%d acknowledged commits were lost, starting with row %d: this is a bug", len(lost), lost[0])
	}
	fmt.Fprintln(d.out, "\nThe primary's host lost power. Outage for an application that was connected to it:")
	clients.printOutages(d.out)
	fmt.Fprintf(d.out, "Acknowledged commits: %d, lost: 0.\n", len(demobed.Acked(writes)))
	return nil
}

// createCluster runs the commands that an operator would run on three VMs.
func (d *demo) createCluster(ctx context.Context) error {
	d.progress.printf("creating three hosts: n1, n2 and witness")
	for _, name := range []string{"n1", "n2", "witness"} {
		if _, err := d.bed.Lab.AddHost(ctx, name, nil); err != nil {
			return err
		}
	}
	floating := d.bed.Lab.SpareAddr().String()
	d.progress.printf("n1$ pgha init --floating %s", floating)
	r, err := d.bed.Init(ctx, "n1", "--floating", floating, "--backups") // backups are the default, except with the lab's --no-service
	if err != nil {
		return err
	}
	d.progress.printf("n2$ pgha join %s...", truncateToken(r.Data.Token))
	if _, err := d.bed.Join(ctx, "n2", r.Data.Token); err != nil {
		return err
	}
	d.progress.printf("witness$ pgha join --witness %s...", truncateToken(r.Witness.Token))
	if _, err := d.bed.Join(ctx, "witness", r.Witness.Token, "--witness"); err != nil {
		return err
	}
	d.progress.printf("waiting for the first backup, which starts automatically")
	if _, err := d.bed.WaitStatus(ctx, "n1", "the first backup", isFirstBackupOver); err != nil {
		return err
	}
	s, err := d.bed.WaitHealthy(ctx, "n1")
	if err != nil {
		return err
	}
	d.progress.printf("n1$ pgha status")
	showDemoStatus(d.out, s)
	return d.bed.CreateApp(ctx, "n1")
}

// isFirstBackupOver reports whether the first backup has completed or failed. A failure, such as a lack of disk space, appears in
// the status and must not block the demo.
func isFirstBackupOver(s api.Status) bool {
	return s.Backups != nil && (s.Backups.LastFull != nil || s.Backups.Problem != "")
}

// checkProxies verifies that port 5432 of every data node routes to the primary.
func (d *demo) checkProxies(ctx context.Context) error {
	for i, h := range []string{"n1", "n2"} {
		w, err := d.bed.StartPrintedWriter(ctx, int64(i+1)<<40, h, drivers.TimersFor(setup.DefaultProfile, false), d.bed.Addr(h))
		if err != nil {
			return err
		}
		_, err = w.WaitAck(ctx)
		w.Stop()
		if err != nil {
			return fmt.Errorf("write through %s: %w", h, err)
		}
		d.progress.printf("wrote through %s:5432", h)
	}
	return nil
}

// waitForInterrupt keeps the cluster running for the user to explore.
func (d *demo) waitForInterrupt(ctx context.Context) {
	var b strings.Builder
	b.WriteString("\nThe cluster stays up until Ctrl-C. In another terminal, as root:\n\n")
	for _, h := range d.bed.Lab.Hosts() {
		role := cluster.RoleData
		if h.Name() == "witness" {
			role = cluster.RoleWitness
		}
		fmt.Fprintf(&b, "  # a shell on %s (%s, %s)\n  nsenter -t %d -m -n -p -u -i\n", h.Name(), role, h.Addr(), h.PID())
	}
	fmt.Fprintf(&b, "\nIn that shell, try: %s status   %s psql   %s logs -f patroni\n", d.bin, d.bin, d.bin)
	fmt.Fprint(d.out, b.String())
	<-ctx.Done()
	fmt.Fprintln(d.out, "\ncleaning up")
}

func showDemoStatus(w io.Writer, s api.Status) {
	fmt.Fprintln(w)
	printStatus(w, s, false)
	fmt.Fprintln(w)
}

// truncateToken shortens a token for display, dropping the secret at its end.
func truncateToken(token string) string { return token[:min(len(token), 12)] }

// demoClient is an application with the settings that pgha db url prints for one route.
type demoClient struct {
	route  string
	writer *demobed.Writer
}

type demoClients []demoClient

// startClients starts a client of the floating address and one with the list of hosts. Both are connected to the primary's host.
func (d *demo) startClients(ctx context.Context, primary, replica string) (clients demoClients, err error) {
	floating := d.bed.Lab.SpareAddr().String()
	for i, route := range []struct {
		name  string
		addrs []string
	}{
		{"the floating address " + floating, []string{floating}},
		{fmt.Sprintf("the list of hosts %s,%s", primary, replica), []string{d.bed.Addr(primary), d.bed.Addr(replica)}},
	} {
		timers := drivers.TimersFor(setup.DefaultProfile, route.addrs[0] == floating)
		w, err := d.bed.StartPrintedWriter(ctx, int64(i)<<32, primary, timers, route.addrs...)
		if err != nil {
			clients.stop()
			return nil, err
		}
		clients = append(clients, demoClient{route.name, w})
	}
	return clients, nil
}

// awaitCommits waits for a new commit of each client, and reports it with format, which takes the route.
func (d *demo) awaitCommits(ctx context.Context, clients demoClients, format string) error {
	for _, c := range clients {
		if _, err := c.writer.WaitAck(ctx); err != nil {
			return fmt.Errorf("write through %s: %w", c.route, err)
		}
		d.progress.printf(format, c.route)
	}
	return nil
}

// stop returns the attempts of all clients. It may be repeated.
func (clients demoClients) stop() (writes []demobed.Write) {
	for _, c := range clients {
		writes = append(writes, c.writer.Stop()...)
	}
	return writes
}

// printOutages prints the longest time for which each client could not commit.
func (clients demoClients) printOutages(w io.Writer) {
	for _, c := range clients {
		outage, _, _ := demobed.LongestOutage(c.writer.Writes())
		fmt.Fprintf(w, "  %4.1f s through %s\n", outage.Seconds(), c.route)
	}
}
