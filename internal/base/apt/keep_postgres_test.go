package apt

import (
	"strings"
	"testing"
)

func TestWithoutPostgres(t *testing.T) {
	updates := strings.Fields("libpq5:amd64=17.7 libssl3=3.1 patroni=4.1 postgresql-17=17.7 postgresql-17-cron=1.6 postgresql-client-17=17.7")
	if got := strings.Join(withoutPostgres(updates), " "); got != "libssl3=3.1 patroni=4.1" {
		t.Errorf("got %q", got)
	}
}
