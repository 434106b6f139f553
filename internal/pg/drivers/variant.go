package drivers

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// Variant holds the user's deviations from the default configuration.
type Variant struct {
	// Batch lets a large send wait for a lock.
	Batch bool
	// ReplyTimeout, if set, limits the wait for each reply. It is for clients that can set neither TCP's timers nor sysctls.
	ReplyTimeout time.Duration
}

// statementTimeout lets the server cancel a slow statement, and say so, before the client gives up.
func (v Variant) statementTimeout() time.Duration { return v.ReplyTimeout * 3 / 4 }

// CheckVariant returns an error unless the client has the variant.
func (c Client) CheckVariant(v Variant) error {
	switch {
	case v.ReplyTimeout == 0:
		return nil
	case v.ReplyTimeout < 2*time.Second || v.ReplyTimeout > 24*time.Hour || v.ReplyTimeout%time.Second != 0:
		return fmt.Errorf("--reply-timeout takes whole seconds from 2s to 24h, not %s", v.ReplyTimeout)
	case v.Batch:
		return errors.New("--reply-timeout would end the long waits that --batch allows: use only one of them")
	case c.ReplyOption != "":
		return nil
	}
	var names []string
	for _, other := range Clients {
		if other.ReplyOption != "" {
			names = append(names, other.Name)
		}
	}
	return fmt.Errorf("--reply-timeout does not apply to %s: omit the flag, or choose one of %s with --client",
		c.Name, strings.Join(names, ", "))
}
