package daemon

import (
	"context"

	"pgha/internal/node/programs"
)

func (d *Daemon) followUFW(ctx context.Context) error {
	return d.firewall.FollowUFW(ctx, func(ctx context.Context) error {
		if d.opts.Foreground {
			return nil // /etc may belong to another host, as in pgha demo
		}
		return programs.AddUFWRule(ctx, d.Paths, d.image.Installed)
	})
}
