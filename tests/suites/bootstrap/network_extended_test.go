//go:build full && extended

package bootstrap

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
)

const (
	witnessInTunnel = "10.200.0.3"
	officeFloating  = "10.123.0.100"
	webhookHost     = "chat.invalid"

	// silentDNS leaves a host without names, and with a name server that never answers.
	silentDNS = `echo '127.0.0.1 localhost' >/run/hosts; mount --bind /run/hosts /etc/hosts
		echo 'nameserver 127.0.0.1' >/run/resolv.conf; [ ! -e /etc/resolv.conf ] || mount --bind /run/resolv.conf /etc/resolv.conf
		nft 'table ip dns { chain silent { type filter hook prerouting priority 0; udp dport 53 counter drop; }; }'`

	// addContainer creates a network namespace behind a bridge with masquerading, as Docker does.
	addContainer = `ip netns add box; ip link add docker0 up type bridge; ip address add 172.17.0.1/16 dev docker0
		ip link add veth1 up master docker0 type veth peer eth0 netns box; ip -n box address add 172.17.0.2/16 dev eth0
		ip -n box link set eth0 up; ip -n box route add default via 172.17.0.1; echo 1 >/proc/sys/net/ipv4/ip_forward
		nft 'table ip nat { chain out { type nat hook postrouting priority 100; ip saddr 172.17.0.0/16 oifname != docker0 masquerade; }; }'`
)

// TestOfficeNetwork runs a cluster whose hosts have a proxy, no DNS and several addresses. Its witness is behind a tunnel.
// Each step builds on the previous one.
func TestOfficeNetwork(t *testing.T) {
	c := clustertest.NewEmpty(t, bin)
	c.Scenario(t, "proxy, tunnel and containers", func(t *testing.T) {
		e := testEnv{t, c.Bed}
		e.addHosts("n1", "n2", "witness")
		proxy := startProxy(e)
		for _, host := range []string{"n1", "n2", "witness"} {
			e.script(host, silentDNS)
		}
		// The node's address becomes a secondary one, which the kernel never chooses.
		e.script("n2", "ip address flush dev eth0; ip address add 10.123.0.52/24 dev eth0; ip address add 10.123.0.12/24 dev eth0")
		tokens := e.initCluster("n1", clustertest.TolerantProfile, "--floating", officeFloating)
		e.must(e.bed.CreateApp(e.waitCtx(), "n1"))
		e.join("n2", tokens.Data.Token)

		checkJoinThroughNAT(e, tokens.Witness.Token)
		addTunnel(e)
		e.join("witness", tokens.Witness.Token, "--witness", "--address", witnessInTunnel)
		e.awaitHealthy("n1")
		e.awaitHealthy("witness")
		checkContainers(e)
		checkWitnessDecidesFailover(e)
		proxy.checkOnlyNotifications(e)

		e.mustRun("n2", "reset", "--yes", "--force")
		if rules := e.script("n2", "ip rule"); strings.Contains(rules, "dport") {
			t.Errorf("routing rules remain after a reset:\n%s", rules)
		}
	})
}

func (e testEnv) script(host, script string) string {
	e.t.Helper()
	out, err := e.bed.Host(host).Run(e.waitCtx(), "sh", "-ec", script)
	e.must(err)
	return out
}

// officeProxy records the hosts that it is asked for, and forwards nothing.
type officeProxy struct{ hosts sync.Map }

// startProxy puts a proxy into the environment of all later daemons.
func startProxy(e testEnv) *officeProxy {
	p := &officeProxy{}
	record := func(_ http.ResponseWriter, r *http.Request) { p.hosts.Store(r.Host, true) }
	server := &httptest.Server{Config: &http.Server{Handler: http.HandlerFunc(record)}}
	e.must(e.bed.Lab.RunInSwitch(func() (err error) {
		server.Listener, err = net.Listen("tcp", lab.ClientAddr().String()+":0")
		return err
	}))
	server.Start()
	e.t.Cleanup(server.Close)
	e.bed.DaemonEnv = []string{"HTTPS_PROXY=" + server.URL, "http_proxy=" + server.URL}
	return p
}

func (p *officeProxy) checkOnlyNotifications(e testEnv) {
	e.must(os.WriteFile(e.bed.Host("n1").Path("/run/url"), []byte("http://"+webhookHost+"/hook"), 0o600))
	e.mustRun("n1", "notify", "add", "webhook", "--url-file", "/run/url")
	if _, ok := p.hosts.Load(webhookHost); !ok {
		e.t.Error("the notification did not use the proxy")
	}
	for host := range p.hosts.Range {
		if host != webhookHost {
			e.t.Errorf("the proxy was asked for %s", host)
		}
	}
}

func checkJoinThroughNAT(e testEnv, token string) {
	e.script("witness", `ip address add 192.168.7.3/32 dev lo
		nft 'table ip nat { chain out { type nat hook postrouting priority 100; oifname eth0 masquerade; }; }'`)
	e.mustFail("witness", []string{"has the address 192.168.7.3", "arrives from " + e.bed.Addr("witness"), "NAT"},
		"join", "--no-service", "--yes", "--witness", "--address", "192.168.7.3", token)
	if members := e.mustRun("n1", "member", "list"); strings.Contains(members, "192.168.7.3") {
		e.t.Fatalf("the refused host is listed:\n%s", members)
	}
	e.script("witness", "nft delete table ip nat; ip address delete 192.168.7.3/32 dev lo")
}

// addTunnel connects the witness to both data nodes by VXLAN, which needs no program. As with WireGuard, each end has an address in the
// tunnel, and the MTU is smaller. 10.99.0.0/24 stands for the Internet.
func addTunnel(e testEnv) {
	for i, host := range []string{"n1", "n2", "witness"} {
		e.script(host, fmt.Sprintf(`ip address add 10.99.0.%[1]d/24 dev eth0
			ip link add tunnel mtu 1420 up type vxlan id 1 dstport 4789 local 10.99.0.%[1]d
			for end in 1 2 3; do [ $end = %[1]d ] || bridge fdb append 00:00:00:00:00:00 dev tunnel dst 10.99.0.$end; done
			ip address add 10.200.0.%[1]d/24 dev tunnel`, i+1))
	}
	e.script("witness", "ip route add 10.123.0.11 via 10.200.0.1; ip route add 10.123.0.12 via 10.200.0.2")
}

// checkContainers follows the advice of status, and leaves n2 as the primary.
func checkContainers(e testEnv) {
	const setting = "clients+=172.17.0.0/16"
	e.script("n1", addContainer)
	e.awaitStatusOutput("n2", 0, "pgha config set "+setting)
	e.checkContains(e.run("n2", "doctor").stdout, "containers in 172.17.0.0/16")
	if writeFromContainer(e, e.bed.Addr("n1")) == nil {
		e.t.Error("the container was admitted without the operator")
	}
	e.mustRun("n1", "config", "set", "--yes", setting)
	e.awaitStatus("n2", "the end of the note", func(s api.Status) bool { return len(s.Conditions.With(api.CodeContainerNetwork)) == 0 })
	checkContainerConnects(e)
	e.mustRun("n1", "config", "set", "--yes", "pooler=transaction")
	e.awaitHealthy("n1")
	checkContainerConnects(e)
	e.mustRun("n1", "switchover", "n2")
	e.awaitHealthy("n2")
	checkContainerConnects(e)
}

func checkContainerConnects(e testEnv) {
	for _, addr := range []string{officeFloating, e.bed.Addr("n1"), e.bed.Addr("n2")} {
		e.until("a write through "+addr, func() error { return writeFromContainer(e, addr) })
	}
	e.until("the other node's API", func() error {
		return runInContainer(e, "timeout", "5", "bash", "-c", "</dev/tcp/"+e.bed.Addr("n2")+"/8432")
	})
}

func writeFromContainer(e testEnv, addr string) error {
	url := fmt.Sprintf("postgres://%s:%s@%s:5432/%s?connect_timeout=5", testbed.AppUser, testbed.AppPassword, addr, testbed.AppDatabase)
	return runInContainer(e, "psql", "-X", "-c", "SELECT txid_current()", url)
}

func runInContainer(e testEnv, command ...string) error {
	_, err := e.bed.Host("n1").Run(e.waitCtx(), "nsenter", append([]string{"--net=/run/netns/box"}, command...)...)
	return err
}

// checkWitnessDecidesFailover isolates the primary, so that n1 needs the witness's vote.
func checkWitnessDecidesFailover(e testEnv) {
	w := e.startWriter(1<<40, "n1")
	e.must(e.bed.Lab.Isolate("n2"))
	e.awaitStatus("n1", "a failover", func(s api.Status) bool { return s.Leader == "n1" })
	e.awaitCommit(w)
	e.until("a write from the container", func() error { return writeFromContainer(e, officeFloating) })
	e.must(e.bed.Lab.Rejoin("n2"))
	e.awaitHealthy("n1")
	e.checkNoLostCommits("n1", w)
}
