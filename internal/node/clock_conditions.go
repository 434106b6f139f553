package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/url"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/model/clocks"
	"pgha/internal/model/cluster"
)

const setClockCommands = "chronyc makestep, or systemctl restart systemd-timesyncd"

// ClockConditions returns a condition for each wrong or disputed clock. They are not recorded as the node's problems, because an upgrade
// would blame a new problem on the new version, and roll back.
func ClockConditions(s clocks.Survey) (out api.Conditions) {
	var disputed []string
	for _, name := range slices.Sorted(maps.Keys(s.Times)) {
		switch v := s.Decide(name); v.State {
		case clocks.Wrong:
			direction := "ahead of"
			if v.Offset < 0 {
				direction = "behind"
			}
			message := fmt.Sprintf("the clock of %s is %s %s the majority", name, formatOffset(v.Offset), direction)
			out = append(out, api.CodeClockWrong.New(message, "on "+name+": "+setClockCommands).On(name))
		case clocks.Disputed:
			disputed = append(disputed, name)
		}
	}
	byTime := slices.SortedFunc(maps.Keys(s.Times), func(a, b string) int { return s.Times[a].Compare(s.Times[b]) })
	for _, name := range disputed {
		slowest, fastest := byTime[0], byTime[len(byTime)-1]
		message := fmt.Sprintf("the clock of %s is %s ahead of that of %s, and no majority says which is right",
			fastest, formatOffset(s.Times[fastest].Sub(s.Times[slowest])), slowest)
		remedy := "check timedatectl on " + api.AndList(disputed) + "; where the time is wrong: " + setClockCommands
		out = append(out, api.CodeClockDisputed.New(message, remedy).On(name))
	}
	return out
}

// formatOffset rounds to the unit that [api.Age] shows, so that the error of a measurement does not turn 2h into 1h.
func formatOffset(d time.Duration) string {
	d = d.Abs().Round(time.Minute)
	switch {
	case d >= 48*time.Hour:
		d = d.Round(24 * time.Hour)
	case d >= time.Hour:
		d = d.Round(time.Hour)
	}
	return api.Age(d)
}

// RequireClock refuses work that would store this node's time while its clock is wrong or disputed.
func (n *Node) RequireClock(ctx context.Context) error {
	if n.Clock().State != clocks.Confirmed {
		n.CheckClock(ctx)
	}
	if own := ClockConditions(n.Clocks()).On(n.Config.Name); len(own) > 0 {
		return cluster.Errorf(cluster.CodeClockSkew, "%s", own[0].String())
	}
	return nil
}

// explainByClock adds a suspect clock to the failure of a request that a peer never answered, because TLS blames only the certificate.
func (n *Node) explainByClock(err error, peer string) error {
	if _, unanswered := errors.AsType[*url.Error](err); !unanswered && !errors.Is(err, ErrUnresponsive) {
		return err
	}
	for _, c := range ClockConditions(n.Clocks()) {
		if c.Node == peer || c.Node == n.Config.Name {
			return fmt.Errorf("%w; %s", err, c.Message)
		}
	}
	return err
}

// recordClockChange records an event when this node's clock becomes suspect, and when it is confirmed again. It takes and returns the
// code of the open fault, or "".
func (n *Node) recordClockChange(open api.Code) api.Code {
	survey := n.Clocks()
	event := api.Event{Kind: api.EventFault, Subject: n.Config.Name, Actor: api.ActorPgha, Code: open}
	switch own := ClockConditions(survey).On(n.Config.Name); {
	case len(own) > 0 && own[0].Code != open:
		event.Code, event.Text = own[0].Code, own[0].Message
		n.recordEvent(slog.LevelError, event)
		return event.Code
	case open != "" && survey.Decide(n.Config.Name).State == clocks.Confirmed:
		event.Text, event.Resolved = "its clock agrees with the majority again", true
		n.recordEvent(slog.LevelInfo, event)
		return ""
	}
	return open
}
