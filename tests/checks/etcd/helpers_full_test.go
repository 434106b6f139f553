//go:build full

package etcd

import (
	"io"
	"os"
	"testing"

	"google.golang.org/grpc/grpclog"

	"pgha/tests/kit/wait"
)

func TestMain(m *testing.M) {
	if dir := os.Getenv(fillDirEnv); dir != "" {
		os.Exit(fillDisk(dir))
	}
	if dir := os.Getenv(memberDirEnv); dir != "" {
		os.Exit(runMember(dir))
	}
	grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, io.Discard))
	wait.ExitWithoutLeaks(m.Run())
}

func awaitLeader(t *testing.T, all []*member) *member {
	t.Helper()
	var leader *member
	wait.Until(t, "a leader", func() bool {
		for _, m := range all {
			if st, err := m.Status(testCtx(t)); err == nil && st.IsLeader {
				leader = m
				return true
			}
		}
		return false
	})
	return leader
}
