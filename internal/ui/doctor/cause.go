package doctor

import (
	"context"
	"errors"
	"net"
	"time"

	"pgha/internal/base/apt"
	"pgha/internal/base/remedy"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// causeTimeout ends a search that hangs on a disk.
const causeTimeout = 6 * time.Second

// FindCause returns why the programs of this node cannot start, with a command ([remedy.Split]), or nil if it finds no cause. It needs
// no daemon. Taken ports, other firewalls, the address and failed disks have conditions of their own, which doctor's checks show. The
// result is [context.DeadlineExceeded] if the search has not finished.
//
// symptoms is the output of whatever has failed. Other users can forge it, so it only says where to look.
func FindCause(ctx context.Context, p config.Paths, symptoms string) (cause error) {
	s, err := loadLocalNode(p, nil)
	if err != nil || s.cfgErr != nil {
		return nil // the check of the node's files reports this
	}
	cause = context.DeadlineExceeded
	search := func(ctx context.Context, s *localNode) (applyFunc, error) {
		found := searchHost(ctx, s.cfg, p, symptoms)
		return func(*Facts) { cause = found }, nil
	}
	collectSources(ctx, s, []source{{srcPrograms, false, causeTimeout, search}})
	return cause
}

// searchHost makes the cheap checks first.
func searchHost(ctx context.Context, cfg config.File, p config.Paths, symptoms string) error {
	if lo, err := net.InterfaceByName("lo"); err == nil && lo.Flags&net.FlagUp == 0 {
		return remedy.With(errors.New("the loopback interface lo is down, so local connections fail"), "ip link set lo up")
	}
	if symptoms != "" {
		if err := checkDisks(ctx, cfg, p); err != nil {
			return err
		}
	}
	if cfg.Role != cluster.RoleData {
		return nil
	}
	if err := checkReach(cfg, p, symptoms); err != nil {
		return err
	}
	if err := checkPython(ctx); err != nil {
		return err
	}
	if err := checkOpenSSL(ctx, symptoms); err != nil {
		return err
	}
	var loadErr error
	programs := inspectInstallation(cfg)
	if len(programs.Missing) == 0 {
		programs.addFault(findNamedDamage("/", symptoms))
	}
	if len(programs.Missing) == 0 {
		loadErr = programs.tryLoading(ctx, cfg)
	}
	programs.findHolds(ctx)
	if v := decidePrograms(programs); v.severity != OK {
		return remedy.With(errors.New(v.message), apt.MakeRunnable(v.command))
	}
	return loadErr
}
