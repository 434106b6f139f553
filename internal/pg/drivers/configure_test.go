package drivers

import (
	"go/format"
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/goccy/go-yaml"
	"github.com/jackc/pgx/v5/pgconn"
)

func twoNodes() Target {
	return Target{User: "app", Database: "app", Addresses: []Address{{"10.0.0.11", "5432"}, {"10.0.0.12", "5432"}}}
}

func configure(t *testing.T, name string, target Target) Configuration {
	t.Helper()
	c, err := Find(name)
	if err != nil {
		t.Fatal(err)
	}
	out, err := c.Configure(target)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func TestTimersFollowProfile(t *testing.T) {
	for profile, want := range map[string]struct{ connect, lease time.Duration }{
		"fast": {5 * time.Second, 2300 * time.Millisecond}, "instant": {5 * time.Second, 2300 * time.Millisecond},
		"steady": {15 * time.Second, 6 * time.Second}, "wide": {30 * time.Second, 15 * time.Second},
	} {
		got := TimersFor(profile, false)
		probing := got.KeepAlive.Idle + got.KeepAlive.Interval*time.Duration(got.KeepAlive.Count)
		if got.Connect != want.connect || got.Silence <= want.lease || probing != got.Silence {
			t.Errorf("%s: %+v", profile, got)
		}
		if got.Host.Silence() < got.Silence {
			t.Errorf("%s: the sysctls end a connection after only %s", profile, got.Host.Silence())
		}
		for _, k := range []net.KeepAliveConfig{got.KeepAlive, got.Host.KeepAlive} {
			if tolerated := k.Interval * time.Duration(k.Count-1); tolerated < 4*time.Second {
				t.Errorf("%s: with %+v, a loss of packets for %s can end an idle session", profile, k, tolerated)
			}
		}
	}
}

// Without these settings, the drivers do not get past a silent host: see tests/kit/clients.
func TestSettingsThatRecoveryNeeds(t *testing.T) {
	balanced := twoNodes()
	balanced.Route, balanced.Addresses = LoadBalancer, []Address{{"db.example.com", "5432"}}
	for _, c := range []struct {
		client string
		target Target
		want   string
	}{
		{"libpq", balanced, "connect_timeout=5&"},
		{"rails", balanced, "connect_timeout: 5\n"},
		{"rails", twoNodes(), "connect_timeout: 12\n"},
		{"psycopg3", twoNodes(), `in [("10.0.0.11", 5432), ("10.0.0.12", 5432)]:`},
		{"hikari", twoNodes(), "tcpKeepAlive=true"},
	} {
		if got := configure(t, c.client, c.target).Text; !strings.Contains(got, c.want) {
			t.Errorf("%s lacks %q:\n%s", c.client, c.want, got)
		}
	}
}

// TestTemplatesAgreeWithTable also shows that the manual's table describes the output.
func TestTemplatesAgreeWithTable(t *testing.T) {
	floating, oldPooler, newPooler := twoNodes(), twoNodes(), twoNodes()
	floating.Route, floating.Addresses = Floating, []Address{{"10.0.0.100", "5432"}}
	oldPooler.Pooled = true
	newPooler.Pooled, newPooler.PoolerPrepares, newPooler.PoolerKeepsIntervalStyle = true, true, true
	for _, c := range Clients {
		check := func(target Target, text string, want bool) {
			if got := configure(t, c.Name, target).Text; text != "" && strings.Contains(got, text) != want {
				t.Errorf("%s for %+v: want %q: %t, got\n%s", c.Name, target, text, want, got)
			}
		}
		check(twoNodes(), "10.0.0.11", true)
		check(twoNodes(), "10.0.0.12", !c.OneAddress)
		check(twoNodes(), c.UserTimeoutOption, true)
		check(twoNodes(), c.Pooled, false)
		check(twoNodes(), c.Unprepared, false)
		check(oldPooler, c.Pooled, true)
		check(oldPooler, c.Unprepared, true)
		check(newPooler, c.Pooled, true)
		check(newPooler, c.Unprepared, false)
		if c.Name != "asyncpg" { // its code names the option to recognize Linux
			check(floating, c.UserTimeoutOption, false)
		}
		if configure(t, c.Name, twoNodes()).NeedsOneAddress != c.OneAddress || configure(t, c.Name, floating).NeedsOneAddress {
			t.Errorf("%s: wrong advice about one address", c.Name)
		}
		if (configure(t, c.Name, oldPooler).SQL != "") != (c.Name == "rails") || configure(t, c.Name, newPooler).SQL != "" {
			t.Errorf("%s: wrong advice about IntervalStyle", c.Name)
		}
	}
}

func TestNamesStayText(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	pieces := []string{"a", "B", " ", `"`, "'", `\`, "/", "?", "&", "=", "%", "+", "@", ":", "#", ",", "<%= 1 %>", "é", "😀", "`"}
	randomName := func() (name string) {
		for range 1 + rng.IntN(6) {
			name += pieces[rng.IntN(len(pieces))]
		}
		return "x" + name
	}
	for range 200 {
		target := twoNodes()
		target.User, target.Database = randomName(), randomName()
		target.Addresses[1].Host = "db2.example.com"
		urls, err := target.URLs()
		if err != nil {
			t.Fatal(err)
		}
		parsed, err := pgconn.ParseConfig(strings.Replace(urls.URL, "sslmode=verify-full&sslrootcert="+CAFile, "sslmode=disable", 1))
		if err != nil || parsed.User != target.User || parsed.Database != target.Database || len(parsed.Fallbacks) != 1 {
			t.Fatalf("%s: %+v, %v", urls.URL, parsed, err)
		}
		var rails struct {
			Production struct{ Database, Username string }
		}
		text := configure(t, "rails", target).Text
		err = yaml.Unmarshal([]byte(text), &rails)
		if err != nil || rails.Production.Username != target.User || rails.Production.Database != target.Database ||
			strings.Contains(text, "<%") {
			t.Fatalf("%s: %+v, %v", text, rails, err)
		}
		target.Pooled, target.Batch = rng.IntN(2) == 0, rng.IntN(2) == 0
		for _, client := range []string{"pgx", "go-pq"} {
			code := "package main\n\n" + configure(t, client, target).Text + "\n"
			if formatted, err := format.Source([]byte(code)); err != nil || string(formatted) != code {
				t.Fatalf("%s: %v", code, err)
			}
		}
	}
}
