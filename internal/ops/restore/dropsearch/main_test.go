package dropsearch

import (
	"testing"

	"pgha/tests/kit/wait"
)

func TestMain(m *testing.M) { wait.ExitWithoutLeaks(m.Run()) }
