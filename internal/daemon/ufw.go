package daemon

import (
	"context"

	"pgha/internal/node/programs"
)

func (n *Daemon) followUFW(ctx context.Context) error {
	return n.firewall.FollowUFW(ctx, func(ctx context.Context) error {
		if n.opts.Foreground {
			return nil // /etc may belong to another host, as in pgha demo
		}
		return programs.AddUFWRule(ctx, n.Paths, n.image.Installed)
	})
}
