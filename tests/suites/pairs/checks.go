package pairs

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// report is what a node's commands print about operations.
type report struct {
	status  api.Status
	records []api.Operation
}

// awaitReport polls a node until check accepts its report.
func (tr *Trial) awaitReport(t *testing.T, node, desc string, check func(report) error) (r report) {
	t.Helper()
	ctx := clustertest.Within(t, clustertest.Timeout)
	read := func(into any, command string) error {
		out, exit := tr.Host(node).Command(ctx, tr.Binary(), command, "--json").Output() // the exit status may only tell the health
		if err := json.Unmarshal(out, into); err != nil {
			return fmt.Errorf("pgha %s (%w) printed %q: %w", command, exit, out, err)
		}
		return nil
	}
	clustertest.Must(t, testbed.Until(ctx, desc+" on "+node, func() error {
		r = report{}
		if err := read(&r.status, "status"); err != nil {
			return err
		}
		if err := read(&r.records, "operation"); err != nil {
			return err
		}
		return check(r)
	}))
	return r
}

// awaitRunning requires that each data node shows the held operation with a step, and no second one of its kind.
func (tr *Trial) awaitRunning(t *testing.T) {
	t.Helper()
	for _, node := range tr.dataNodes() {
		tr.awaitReport(t, node, "the running operation", func(r report) error {
			for _, list := range [][]api.Operation{r.records, r.status.Operations} {
				list = slices.DeleteFunc(list, func(o api.Operation) bool {
					return o.State != api.OperationRunning || o.Kind != tr.Operation.Kind
				})
				if len(list) != 1 || list[0].Step == "" || tr.id != "" && list[0].ID != tr.id {
					return fmt.Errorf("these run: %+v", list)
				}
				tr.id = list[0].ID
			}
			return nil
		})
	}
}

// AwaitEnd returns the record of the operation once all data nodes agree on its end.
func (tr *Trial) AwaitEnd(t *testing.T) (record api.Operation) {
	t.Helper()
	for _, node := range tr.dataNodes() {
		tr.awaitReport(t, node, "the end of the operation", func(r report) error {
			i := slices.IndexFunc(r.records, func(o api.Operation) bool { return o.ID == tr.id })
			if i < 0 {
				return fmt.Errorf("%s is not listed", tr.id)
			}
			if r.records[i].IsOpen() || record.ID != "" && r.records[i].State != record.State {
				return fmt.Errorf("it is %+v; the other node said %q", r.records[i], record.State)
			}
			record = r.records[i]
			return nil
		})
	}
	return record
}

// awaitIdle requires that no data node claims any work in progress, and that no restore runs unseen.
func (tr *Trial) awaitIdle(t *testing.T) (status api.Status) {
	t.Helper()
	for _, node := range tr.dataNodes() {
		status = tr.awaitReport(t, node, "no operation in progress", func(r report) error {
			if len(r.status.Operations) > 0 || slices.ContainsFunc(r.records, api.Operation.IsOpen) {
				return fmt.Errorf("status has %+v, and the list has %+v", r.status.Operations, r.records)
			}
			if text := fmt.Sprint(r.status.Verdict, r.status.ToDo, r.status.Problems); strings.Contains(text, "in progress") {
				return fmt.Errorf("nothing runs, but status says: %s", text)
			}
			processes, err := tr.Host(node).Processes()
			for _, p := range processes {
				if slices.Contains(p.Cmdline, RestoreWorker) {
					return fmt.Errorf("this process is left: %v", p.Cmdline)
				}
			}
			return err
		}).status
	}
	return status
}

// checkBackups restores the present state, and compares it with the model.
func (tr *Trial) checkBackups(t *testing.T) {
	t.Helper()
	var restored api.Beside
	clustertest.Decode(t, tr.MustRun(t, "n1", "restore", "--beside", "--json", "--to", tr.markPoint(t)), &restored)
	tr.Model.CheckCopy(t, restored.Node)
	tr.MustRun(t, "n1", "restore", "drop", "--yes")
}

// markPoint creates a restore point, and returns it as an argument for --to.
func (tr *Trial) markPoint(t *testing.T) string {
	t.Helper()
	tr.AwaitStatus(t, "n1", "a usable backup", func(s api.Status) bool {
		return s.Backups != nil && s.Backups.Last != nil && s.At.After(s.Backups.Last.RestorableFrom())
	})
	name := rand.Text()
	tr.MustRun(t, "n1", "backup", "point", name)
	return "point:" + name
}

// listBackups returns the labels of the backups on a node's disk.
func (tr *Trial) listBackups(t *testing.T, node string) (labels []string) {
	t.Helper()
	ctx := clustertest.Within(t, clustertest.Timeout)
	clustertest.Must(t, testbed.Until(ctx, "the backups of "+node, func() error {
		out, err := tr.Pgha(ctx, node, "backup", "list", "--json")
		if err != nil {
			return err
		}
		var backups []api.Backup
		clustertest.Decode(t, out, &backups)
		for _, backup := range backups {
			if backup.Node == node {
				labels = append(labels, backup.Label)
			}
		}
		if len(labels) == 0 {
			return fmt.Errorf("it has none in %s", out)
		}
		return nil
	}))
	return labels
}

// AwaitNewBackups waits until pgha has taken a backup on n1 and n2 since the operation began, or since the last call.
func (tr *Trial) AwaitNewBackups(t *testing.T) {
	t.Helper()
	for node, before := range tr.newestBackup {
		clustertest.AwaitTrue(t, "a new backup on "+node, func() bool {
			return slices.ContainsFunc(tr.listBackups(t, node), func(label string) bool { return label > before })
		})
		tr.newestBackup[node] = slices.Max(tr.listBackups(t, node))
	}
}

func (tr *Trial) showStateIfFailed(t *testing.T) {
	if !t.Failed() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for _, command := range []string{"status", "operation", "events"} {
		out, err := tr.Host(tr.Replica).Command(ctx, tr.Binary(), command).CombinedOutput()
		t.Logf("pgha %s on %s (%v):\n%s", command, tr.Replica, err, out)
	}
}
