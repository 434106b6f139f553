package cluster

import "context"

// CheckJoin is a dry run of [Join]: it returns the same errors and changes nothing on either side. It tries only once unless
// opts.WaitForCluster is set.
func CheckJoin(ctx context.Context, tok Token, build func(Hello) (JoinRequest, error), opts JoinOptions) error {
	if !opts.WaitForCluster {
		opts.RetryTimeout = -1
	}
	_, err := Join(ctx, tok, func(h Hello) (JoinRequest, error) {
		req, err := build(h)
		req.DryRun = true
		return req, err
	}, opts)
	return err
}
