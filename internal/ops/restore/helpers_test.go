package restore

import (
	"testing"

	"pgha/tests/wait"
)

func TestMain(m *testing.M) { wait.ExitWithoutLeaks(m.Run()) }
