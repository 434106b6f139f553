//go:build integration || full

package upgrade

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/wait"
)

// mixOperations runs each version's commands against the other's daemon. The released daemon must see and cancel an operation of the
// upgraded one. It needs backups.
func (u *upgradeSuite) mixOperations(r release) feature {
	return feature{whileMixed: func(t *testing.T, old, upgraded string) {
		released := u.binaryPath(r.version)
		u.createUsersAcrossVersions(t, released, old, upgraded)
		u.killCommandOfSideRestore(t, released, upgraded)
		id := u.awaitSideRestore(t, old, api.OperationRunning)
		_, err := u.Host(old).Run(timeoutContext(t, waitTimeout), bin, "operation", "cancel", "--yes", id)
		clustertest.Must(t, err)
		u.awaitCanceledSideRestore(t, upgraded)
	}}
}

func (u *upgradeSuite) createUsersAcrossVersions(t *testing.T, released, old, upgraded string) {
	t.Helper()
	u.createUserWith(t, bin, old, "by_new_command")
	u.createUserWith(t, released, upgraded, "by_released_command")
}

func (u *upgradeSuite) createUserWith(t *testing.T, binary, host, user string) {
	t.Helper()
	_, err := u.Host(host).Run(timeoutContext(t, waitTimeout), binary, "user", "create", user)
	clustertest.Must(t, err)
	u.Query(t, host, "DROP ROLE "+user) // fails unless the user exists
}

// killCommandOfSideRestore kills a released command during a restore on the replica, whose programs are suspended.
func (u *upgradeSuite) killCommandOfSideRestore(t *testing.T, released, replica string) {
	t.Helper()
	host := u.Host(replica)
	command := host.Command(timeoutContext(t, 2*waitTimeout), released, "restore", "--to", "point:deleted", "--beside", "--yes")
	command.Stderr = t.Output()
	clustertest.Must(t, command.Start())
	wait.Until(t, "the copy to begin", func() bool {
		n, err := host.SignalAll(worksOnSideInstance, syscall.SIGSTOP)
		clustertest.Must(t, err)
		return n > 0
	})
	u.awaitSideRestore(t, replica, api.OperationRunning)
	clustertest.Must(t, host.Signal(command, syscall.SIGKILL))
	_ = command.Wait() // it was killed
}

// awaitCanceledSideRestore also waits until the programs of that restore have ended.
func (u *upgradeSuite) awaitCanceledSideRestore(t *testing.T, replica string) {
	t.Helper()
	host := u.Host(replica)
	id := u.awaitSideRestore(t, replica, api.OperationCanceled)
	_, err := host.SignalAll(worksOnSideInstance, syscall.SIGCONT)
	clustertest.Must(t, err)
	wait.Until(t, "the restore's programs to end", func() bool {
		processes, err := host.Processes()
		clustertest.Must(t, err)
		return !slices.ContainsFunc(processes, worksOnSideInstance)
	})
	u.MustFail(t, replica, []string{"operation", "follow", id}, "canceled")
}

func worksOnSideInstance(p lab.Proc) bool {
	return (p.Comm == "pgbackrest" || p.Comm == "postgres") && strings.Contains(strings.Join(p.Cmdline, " "), "/beside/")
}

func (u *upgradeSuite) awaitSideRestore(t *testing.T, host string, state api.OperationState) (id string) {
	t.Helper()
	wait.ForSuccess(t, "the restore to be "+string(state), func(ctx context.Context) error {
		out, err := u.Pgha(ctx, host, "operation", "--json")
		if err != nil {
			return err
		}
		var all []api.Operation
		clustertest.Decode(t, out, &all)
		i := slices.IndexFunc(all, func(o api.Operation) bool { return o.Kind == string(api.OpRestoreBeside) && o.State == state })
		if i < 0 {
			return fmt.Errorf("the operations are %s", out)
		}
		id = all[i].ID
		return nil
	})
	return id
}
