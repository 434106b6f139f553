package main

import (
	"context"
	"fmt"
	"io"

	"pgha/internal/lab/demobed"
	"pgha/internal/pg/drivers"
	"pgha/internal/setup"
)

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
