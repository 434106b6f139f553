package clients

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// batchJob is an application with the settings of --batch, and its control with the default settings.
type batchJob struct{ job, control application }

// loadLines is the number of lines in a request of the kind send.
const loadLines = 512

// installVariant installs another copy of an application, with the configuration for more flags of pgha db url.
func (c *Cluster) installVariant(ctx context.Context, a application, flags ...string) (application, error) {
	p, err := c.print(ctx, a.client, User(a.client), append(a.route.flags(), flags...))
	if err != nil {
		return application{}, err
	}
	if err := c.followNotes(ctx, a.client, p); err != nil {
		return application{}, err
	}
	return c.install(ctx, a.client, a.route, p.Configuration)
}

// AddBatchJobs adds a batch job for each client whose configuration has TCP_USER_TIMEOUT, on its first route. Call it before Floating is
// added.
func (c *Cluster) AddBatchJobs(ctx context.Context) error {
	for _, a := range c.applications {
		hasJob := slices.ContainsFunc(c.batchJobs, func(b batchJob) bool { return b.job.client == a.client })
		if hasJob || !strings.Contains(strings.ToLower(a.configuration), "tcp_user_timeout") {
			continue
		}
		job, err := c.installVariant(ctx, a, "--batch")
		if err != nil {
			return err
		}
		c.batchJobs = append(c.batchJobs, batchJob{job, a})
	}
	return nil
}

// beginLoads starts a COPY that waits for the lock, in each batch job and its control. The control's failure shows that the load exceeds
// the buffers on its way, and that the default configuration really sets TCP_USER_TIMEOUT.
func (m *Matrix) beginLoads(ctx context.Context) (loads, controls []*process, err error) {
	begin := func(a application) (*process, error) {
		p, err := m.serve(ctx, a)
		if err != nil {
			return nil, err
		}
		return p, p.begin(ctx, request{"large-send", "send", "COPY client_loads (line) FROM STDIN"})
	}
	for _, b := range m.batchJobs {
		load, err := begin(b.job)
		if err != nil {
			return nil, nil, err
		}
		control, err := begin(b.control)
		if err != nil {
			return nil, nil, err
		}
		loads = append(loads, load)
		controls = append(controls, control)
	}
	return loads, controls, nil
}

// checkLoads fails unless the database has one load of each client, and so none of its control.
func (m *Matrix) checkLoads(ctx context.Context) error {
	counts, err := m.sql(ctx, "SELECT count(*) FROM client_loads GROUP BY loader")
	if err != nil {
		return err
	}
	if want := slices.Repeat([]string{strconv.Itoa(loadLines)}, len(m.batchJobs)); !slices.Equal(strings.Fields(counts), want) {
		return fmt.Errorf("the batch jobs have stored %s lines, want %s", strings.Fields(counts), want)
	}
	return nil
}

// CheckReplyTimeout fails unless, with --reply-timeout, the server cancels a slow INSERT before the client gives up. It needs the route
// LoadBalancer. With the pooler, the client's user keeps its statement_timeout.
func (c *Cluster) CheckReplyTimeout(ctx context.Context, client string) error {
	a, err := c.installVariant(ctx, application{program: program{client: client}, route: LoadBalancer}, "--reply-timeout", "12s")
	if err != nil {
		return err
	}
	// The pooler would reuse the server connections from before the printed ALTER ROLE.
	const terminate = "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = '%s'"
	if _, err := c.sql(ctx, fmt.Sprintf(terminate, User(client))); err != nil {
		return err
	}
	p, err := c.serve(ctx, a)
	if err != nil {
		return err
	}
	defer p.stop()
	if err := p.send(p.insert("long-statement", 1, "pg_sleep(60)")); err != nil {
		return err
	}
	if err := awaitAnswers(ctx, p); err != nil {
		return err
	}
	if !strings.Contains(p.lastOutput(), "canceling statement due to statement timeout") {
		return fmt.Errorf("the server has not cancelled the statement of %s: %s", p, p.lastOutput())
	}
	return nil
}
