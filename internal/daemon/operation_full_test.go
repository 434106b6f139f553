//go:build full

package daemon

import (
	"context"
	"errors"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// TestOperationInterrupted depends on timing: the client gives the daemon two seconds to accept the interruption.
func TestOperationInterrupted(t *testing.T) {
	n := newBareDaemon(config.File{Name: "n1", Role: cluster.RoleData})
	// The operator cancels: the operation stops and reports the state that it left.
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	setOperations(n, blockingOperation(cancel))
	local := operationClient(t, n)
	var failed *api.OperationError
	err := local.Operate(ctx, "wait", api.OperationRequest{ID: "3"}, nil, func(string) {})
	if !errors.As(err, &failed) || failed.Left != "half is done" || !strings.Contains(err.Error(), "interrupted") {
		t.Errorf("interrupted: %v", err)
	}
}
