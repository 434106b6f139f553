//go:build full

package faults

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/tests/kit/clustertest"
)

const (
	siteRTT = 80 * time.Millisecond
	// maxMoveGap includes the time in which an operator repeats the command.
	maxMoveGap = 2 * time.Minute

	// promotedLine is the output of pgha site move when the primary has moved, and the votes have not.
	promotedLine = "r1 accepts writes"
)

// siteFaults run on a cluster with a remote node. Each ends with the first site active.
var siteFaults = []fault{
	{
		name: "site-link-cut", description: "the link between the sites is cut for 15 s",
		expect: expectNoFailover, minDuration: 15 * time.Second, maxGap: maxMinorGap, inject: (*trial).cutSiteLink,
	},
	{
		name: "site-link-cut-then-primary", description: "the link between the sites is cut, then the primary's host loses power",
		expect: expectFailover, maxGap: maxFailoverGap,
		inject: func(r *trial) func() {
			heal := r.cutSiteLink()
			r.powerOff(r.primary)
			return func() {
				heal()
				r.powerOn(r.primary)
			}
		},
	},
	moveFault("site-move", "a planned move to the remote node", func(r *trial) { r.moveOnce(remoteHost) }),
	killedMove("sync", "it waits to be in sync", "until r1 is in sync"),
	killedMove("switchover", "it is being promoted", "holds the write lease"),
	killedMove("promoted", "it is the primary without a vote", promotedLine),
	killedMove("etcd", "it replaces its etcd", "stopping this node's etcd"),
	killedMove("following", "the other members start to follow", "has begun"),
	moveFault("site-follower-killed", "SIGKILL to the old primary's pgha when it learns of the new generation in a planned move",
		func(r *trial) {
			r.interruptFollower(r.primary, func(g generationFile) string { return g.Own.ID + g.Following.ID }, r.restartDaemon)
		}),
	moveFault("site-follower-power-off", "the replica's host loses power when it joins the new etcd in a planned move", func(r *trial) {
		r.interruptFollower(r.replica, func(g generationFile) string { return g.Own.ID }, func(host string) {
			r.powerOff(host)
			r.powerOn(host)
		})
	}),
	{
		name: "site-lost-in-move", description: "the remote node loses power right after its promotion; a forced move leads back",
		expect: expectEither, maxGap: maxMoveGap, script: loseSiteInMove,
	},
}

// moveFault returns a fault that runs attempt, completes the move to the remote node, and moves back.
func moveFault(name, description string, attempt func(*trial)) fault {
	return fault{name: name, description: description, expect: expectEither, maxGap: maxMoveGap, script: func(r *trial) {
		attempt(r)
		r.repeatMove([]string{remoteHost})
		r.waitForFollowers(remoteHost)
		r.waitForAllClients(r.history.Now())
		r.moveOnce(r.primary)
		r.waitForFollowers(r.primary)
	}}
}

func killedMove(name, state, line string) fault {
	return moveFault("site-move-killed-"+name, "SIGKILL to the remote node's pgha in a planned move, when "+state, func(r *trial) {
		r.interruptMove(line, func() { r.restartDaemon(remoteHost) })
	})
}

func loseSiteInMove(r *trial) {
	r.interruptMove(promotedLine, func() { r.powerOff(remoteHost) })
	if result := r.repeatMove(dataHosts, "--allow-data-loss"); result.Forced { // only the node with the most WAL accepts
		r.announcedLoss = &announcedLoss{remoteHost, result.LostAfter}
	}
	r.waitForAck("a row in the first site", r.history.Now(), func(Op) bool { return true })
	r.powerOn(remoteHost)
}

// addRemoteNode joins a data node of a second site, unless the cluster has one.
func (c *cluster) addRemoteNode(t *testing.T) {
	t.Helper()
	if c.hasRemoteNode() {
		return
	}
	ctx := timeoutContext(t, 2*waitTimeout)
	clustertest.Must(t, c.addHost(ctx, remoteHost))
	clustertest.Must(t, c.Lab.SetRemote(siteRTT, remoteHost))
	out, err := c.Pgha(ctx, "n1", "token", "create", "--json", "--site", "west")
	clustertest.Must(t, err)
	var answer api.TokenAnswer
	clustertest.Decode(t, out, &answer)
	_, err = c.Join(ctx, remoteHost, answer.Token)
	clustertest.Must(t, err)
}

func (r *trial) cutSiteLink() func() {
	var directions []direction
	for _, h := range hosts {
		directions = append(directions, direction{h, remoteHost}, direction{remoteHost, h})
	}
	return r.partitionOneWay(directions...)
}

func (r *trial) restartDaemon(host string) {
	r.must(r.Kill(host))
	r.must(r.Bed.Run(r.Context(), host))
}

// moveOnce runs a planned move that must succeed as soon as the cluster lock is free.
func (r *trial) moveOnce(host string) {
	r.waitFor("the lock of a killed daemon to expire", func() error {
		_, err := r.Pgha(timeoutContext(r.T, waitTimeout), host, "site", "move", "--yes")
		if err != nil && !strings.Contains(err.Error(), "another operation is under way") {
			r.Fatal(err)
		}
		return err
	})
}

// interruptMove runs a planned move to the remote node, and calls interrupt when the command prints line.
func (r *trial) interruptMove(line string, interrupt func()) {
	cmd := r.Host(remoteHost).Command(timeoutContext(r.T, waitTimeout), bin, "site", "move", "--yes", "--verbose")
	out, err := cmd.StdoutPipe()
	r.must(err)
	cmd.Stderr = cmd.Stdout
	r.must(cmd.Start())
	interrupted := false
	for lines := bufio.NewScanner(out); lines.Scan(); {
		r.Logf("%s: %s", time.Now().Format(time.TimeOnly), lines.Text())
		if !interrupted && strings.Contains(lines.Text(), line) {
			interrupted = true
			interrupt()
		}
	}
	if err := cmd.Wait(); !interrupted {
		r.Fatalf("the move ended without printing %q: %v", line, err)
	}
}

// generationFile is the part of a node's file that shows its progress in following a generation.
type generationFile struct{ Own, Following struct{ ID string } }

// interruptFollower runs a planned move, and calls interrupt when state changes on host.
func (r *trial) interruptFollower(host string, state func(generationFile) string, interrupt func(host string)) {
	read := func() string {
		data, err := os.ReadFile(r.Host(host).Path(config.DefaultPaths().Generation()))
		r.must(err)
		var g generationFile
		r.must(json.Unmarshal(data, &g))
		return state(g)
	}
	before := read()
	r.interruptMove("stopping this node's etcd", func() {
		ctx, poll := timeoutContext(r.T, waitTimeout), time.Tick(5*time.Millisecond) // waitFor would miss the state
		for ; read() == before; <-poll {
			r.must(ctx.Err())
		}
		interrupt(host)
	})
}

// repeatMove runs pgha site move on the candidates until their site is active.
func (r *trial) repeatMove(candidates []string, flags ...string) api.SiteMoveResult {
	var answer struct{ Result api.SiteMoveResult }
	logged := map[string]bool{}
	r.waitFor(fmt.Sprint("a move to ", candidates), func() (err error) {
		for _, host := range candidates {
			var out string
			out, err = r.Pgha(timeoutContext(r.T, waitTimeout), host, append([]string{"site", "move", "--yes", "--json"}, flags...)...)
			if err == nil {
				return json.Unmarshal([]byte(out), &answer)
			}
			text := out + err.Error()
			if !logged[text] {
				logged[text] = true
				r.Logf("%s: %s", time.Now().Format(time.TimeOnly), text)
			}
			if strings.Contains(text, "is active already") {
				return nil
			}
		}
		return err
	})
	r.Logf("%s: move to %v: %+v", time.Now().Format(time.TimeOnly), candidates, answer.Result)
	return answer.Result
}

// waitForFollowers waits until the site of host has the primary and all votes, and all other data nodes stream.
func (r *trial) waitForFollowers(host string) {
	_, err := r.WaitStatus(timeoutContext(r.T, waitTimeout), host, "all members to follow the site of "+host, func(s api.Status) bool {
		return s.Leader != "" && !slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool {
			remote := m.Site != s.ActiveSite
			return !m.Reachable || m.EtcdAway != "" || remote && (m.Etcd != api.EtcdLearner || m.Name == host || m.Name == s.Leader) ||
				m.Role == "data" && m.Name != s.Leader && (m.Postgres != api.Replica || m.NotStreaming)
		})
	})
	r.must(err)
}
