package programs

import (
	"context"
	"fmt"
	"net"
	"os"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/haproxy"
)

// DirectPortRequest names a value for the setting direct_port.
type DirectPortRequest struct {
	Port uint16 `json:"port"`
}

// CheckDirectPortTask refuses a port on which a data node's HAProxy could not listen.
var CheckDirectPortTask = node.Task[DirectPortRequest, node.None]{Name: "check-direct-port", Timeout: 10 * time.Second}

func (m *Manager) checkDirectPort(ctx context.Context, req DirectPortRequest) (none node.None, err error) {
	refuse := func(cause string) error {
		return cluster.Errorf(cluster.CodeConflict, "HAProxy on %s cannot listen on the direct port %d: %s; "+
			"choose another with pgha config set direct_port=PORT", m.n.Config.Name, req.Port, cause)
	}
	if req.Port == poolerPort || m.n.Config.Ports.Has(req.Port) {
		return none, refuse("pgha reserves this port")
	}
	if m.HAProxy.Status().PID != 0 {
		if text, err := os.ReadFile(m.n.Paths.HAProxyCfg()); err == nil && haproxy.HasDirectPort(text, req.Port) {
			return none, nil
		}
	}
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", fmt.Sprintf(":%d", req.Port))
	if err != nil {
		return none, refuse(rootCause(err))
	}
	return none, l.Close()
}

// directPort returns the direct port, or 0 if it is off or taken. With a port that is taken, HAProxy would not start at all.
func (m *Manager) directPort(ctx context.Context, w node.World) uint16 {
	var err error
	if w.Settings.DirectPort != 0 {
		_, err = m.checkDirectPort(ctx, DirectPortRequest{w.Settings.DirectPort})
	}
	m.n.ProblemContext(ctx, api.CodeDirectPort, err)
	if err != nil {
		return 0
	}
	return w.Settings.DirectPort
}
