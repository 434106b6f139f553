package web

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgha/api"
)

func TestOnlyOperatorsSeeDatabases(t *testing.T) {
	b := newBrowser(t, &fakeDaemon{status: healthy()})
	token, _ := b.s.access.SignSession(api.Caller{Name: "admin", Admin: true}, time.Hour)
	b.header = map[string]string{"Cookie": api.SessionCookie + "=" + token}
	if _, text, _ := b.get("/"); !strings.Contains(text, "log in with a link") || strings.Contains(text, "postgresql://") {
		t.Errorf("the password shows:\n%s", text)
	}
	b.header = map[string]string{"X-Certificate": "root@n1"}
	_, text, _ := b.get("/")
	if !strings.Contains(text, "postgresql://shop@") || !strings.Contains(text, "&lt;i&gt;old") || strings.Contains(text, "<i>old") {
		t.Errorf("an operator sees:\n%s", text)
	}
}

func TestDatabaseCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reads := 0
		c := databaseCache{list: func(ctx context.Context) ([]Database, error) {
			reads++
			if reads == 1 {
				return make([]Database, shownDatabases+3), nil
			}
			<-ctx.Done()
			return nil, errors.New("the primary hangs")
		}}
		for range 2 * databasesTTL / time.Second {
			start := time.Now()
			v := c.get(t.Context(), visitor{Caller: api.Caller{Operator: true}})
			if len(v.List) != shownDatabases || v.Omitted != 3 || time.Since(start) > databasesWait {
				t.Fatalf("after %s, the page has %+v", time.Since(start), v)
			}
			time.Sleep(time.Second)
		}
		synctest.Wait()
		if reads != 2 {
			t.Errorf("the list was read %d times in a minute", reads)
		}
	})
}
