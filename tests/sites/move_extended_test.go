//go:build full && extended

package sites

import (
	"testing"
	"time"
)

func TestSiteMoveAt300ms(t *testing.T) { testSiteMove(t, 300*time.Millisecond) }
