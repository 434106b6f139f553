//go:build full && extended

package pgdata_test

import "testing"

func TestWALWithLargeSegments(t *testing.T) { testCrashedPrimary(t, 16) }
