package web

import (
	"context"
	"sync"
	"time"
)

// Database is a database and the way to it.
type Database struct {
	Name, Owner string
	Size        string
	// URL is the connection string, which never has a password. If it is empty, Problem says why, and Command leads on.
	URL, Problem, Command string
}

const (
	// databasesTTL limits how often the list is read, because PostgreSQL visits every file to measure the sizes.
	databasesTTL = 30 * time.Second
	// databasesWait is how long a page waits for a new list. The status must appear even if the primary hangs.
	databasesWait  = 500 * time.Millisecond
	shownDatabases = 20
)

// databasesView is the section about databases. If it has no list, Notice says why.
type databasesView struct {
	List    []Database
	Omitted int
	Notice  string
}

// databaseCache reads the databases in the background, and only while a page asks for them.
type databaseCache struct {
	list func(context.Context) ([]Database, error)

	mu        sync.Mutex
	view      databasesView
	expires   time.Time
	isReading bool
}

// get returns what the visitor may see. Like pgha db list, the list needs root on a data node: a witness can learn the password.
func (c *databaseCache) get(ctx context.Context, v visitor) databasesView {
	if !v.Operator {
		return databasesView{Notice: "To see the databases and their connection strings, log in with a link. On a data node, run: pgha page"}
	}
	if done := c.refresh(ctx); done != nil {
		select {
		case <-done:
		case <-time.After(databasesWait):
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.view
}

// refresh starts a read if one is due, and returns a channel that its end closes. Otherwise it returns nil.
func (c *databaseCache) refresh(ctx context.Context) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isReading || time.Now().Before(c.expires) {
		return nil
	}
	c.isReading = true
	done := make(chan struct{})
	go func() {
		defer close(done)
		c.read(context.WithoutCancel(ctx))
	}()
	if c.expires.IsZero() {
		c.view.Notice = "Reading the list."
	}
	return done
}

// read keeps the last list after an error, because the connection strings stay valid during a failover.
func (c *databaseCache) read(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	list, err := c.list(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isReading, c.expires = false, time.Now().Add(databasesTTL)
	switch {
	case err != nil && len(c.view.List) > 0:
	case err != nil:
		c.view.Notice = "The databases cannot be listed now. To see why, run on a data node: pgha db list"
	case len(list) == 0:
		c.view = databasesView{Notice: "There is no database yet. On a data node, run: pgha db create --with-user NAME"}
	default:
		shown := min(len(list), shownDatabases)
		c.view = databasesView{List: list[:shown], Omitted: len(list) - shown}
	}
}
