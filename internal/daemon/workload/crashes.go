package workload

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/node"
	"pgha/internal/pg/postgres"
)

const (
	crashInterval = 5 * time.Second
	// repeatedCrashes within crashWindow raise a finding. Fewer are only events, because PostgreSQL has recovered from them.
	repeatedCrashes = 3
	crashWindow     = time.Hour
	// oomWindow allows for the time that a large process takes to exit.
	oomWindow = 20 * time.Second
)

// crash is the end of a process, after which PostgreSQL has ended all sessions.
type crash struct {
	postmaster int // 0 if it died itself
	cause      string
	killed     bool // by SIGKILL
	at         time.Time
}

// crashJob reads PostgreSQL's log, because a recovery can be over between two probes.
func crashJob(n *node.Node, watcher *postgres.Watcher) schedule.Job {
	log := &logFollower{dataDir: n.Config.Postgres.DataDir, logDir: n.Paths.LogFiles().Postgres}
	var parser crashParser
	history := crashHistory{node: n.Config.Name}
	run := func(context.Context) error {
		var crashes []crash
		err := log.follow(func(line []byte) {
			if c, ok := parser.parse(line); ok {
				crashes = append(crashes, c)
			}
		})
		history.advance(time.Now(), readOOMKills())
		for _, c := range crashes {
			if c.postmaster == 0 && n.HasDrillFault() { // the drill has killed the postmaster
				continue
			}
			what := history.add(c)
			n.Emergency(api.EventFault, what, history.remedy())
		}
		n.SetFindings(api.CodePostgresCrashes, history.findings(watcher.Latest().PID))
		return err
	}
	return schedule.Job{Name: "report crashes", Every: crashInterval, Run: run, Stop: log.close}
}

// readOOMKills returns the kernel's count of OOM kills, or "". The kernel's log would name the victim, but needs another capability.
func readOOMKills() string {
	stats, _ := os.ReadFile("/proc/vmstat") // without it, a crash is reported with its signal alone
	_, rest, _ := strings.Cut(string(stats), "\noom_kill ")
	count, _, _ := strings.Cut(rest, "\n")
	return count
}

// crashHistory holds a node's crashes within crashWindow.
type crashHistory struct {
	node       string
	crashes    []crash
	oomKills   string
	now, oomAt time.Time
}

func (h *crashHistory) advance(now time.Time, oomKills string) {
	if h.oomKills != "" && oomKills != "" && oomKills != h.oomKills {
		h.oomAt = now
	}
	h.now, h.oomKills = now, oomKills
	h.crashes = slices.DeleteFunc(h.crashes, func(c crash) bool { return now.Sub(c.at) >= crashWindow })
}

// add records a crash and returns the text of its event.
func (h *crashHistory) add(c crash) string {
	c.at, c.cause = h.now, api.Clip(c.cause)
	if (c.killed || c.postmaster == 0) && h.now.Sub(h.oomAt) < oomWindow {
		c.cause += ", when the kernel's OOM killer acted for lack of memory"
	}
	h.crashes = append(h.crashes, c)
	return fmt.Sprintf("PostgreSQL crashed and ended all sessions (crash %d within an hour): %s", len(h.crashes), c.cause)
}

func (h *crashHistory) remedy() string {
	return "find the cause, such as a statement after \"Failed process was running\": pgha logs postgres --since 1h --node " + h.node
}

// findings counts only the crashes under the running postmaster, so the restart that installs a fix also ends the finding.
func (h *crashHistory) findings(postmaster int) api.Conditions {
	own := slices.DeleteFunc(slices.Clone(h.crashes), func(c crash) bool { return c.postmaster != postmaster })
	if postmaster == 0 || len(own) < repeatedCrashes {
		return nil
	}
	message := fmt.Sprintf("PostgreSQL has crashed %d times within an hour; last, %s", len(h.crashes), own[len(own)-1].cause)
	return api.Conditions{api.CodePostgresCrashes.New(message, h.remedy())}
}
