package haproxy

import (
	"context"
	"fmt"
	"strings"
)

var drainStates = map[bool]string{true: "drain", false: "ready"}

// LeavePool makes /lb and /lb/ro return 503 while another node's /lb returns 200, or undoes that. It needs Config.HostEvents.
func (r Runtime) LeavePool(ctx context.Context, leave bool) error {
	if err := r.exec(ctx, "set server be_lb_self/self state "+drainStates[leave]); err != nil {
		return fmt.Errorf("change the response of /lb: %w", err)
	}
	return nil
}

// AvoidReplicas sets, by node name, whether new read-only sessions avoid a replica.
func (r Runtime) AvoidReplicas(ctx context.Context, avoid map[string]bool) error {
	var commands []string
	for name, drain := range avoid {
		server, err := serverRef(BackendReadOnly, name)
		if err != nil {
			return err
		}
		commands = append(commands, "set server "+server+" state "+drainStates[drain])
	}
	if err := r.exec(ctx, strings.Join(commands, "; ")); err != nil {
		return fmt.Errorf("route read-only sessions: %w", err)
	}
	return nil
}

// IsDraining reports whether the server passes its checks and keeps its sessions, but gets no new ones.
func (s ServerStat) IsDraining() bool { return strings.HasPrefix(s.Status, "DRAIN") }
