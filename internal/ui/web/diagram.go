package web

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// diagram shows the cluster as boxes and lines. Coordinates are relative to Width.
type diagram struct {
	Class         string // wide or narrow
	Width, Height int
	Says          string // alternative text
	Clients       box
	Cards         []card
	Lines         []line
	Ring          box // highlight that follows the primary
	Led           bool
}

type box struct{ X, Y, W, H int }

// card represents a node.
type card struct {
	box
	Name, Address, Tone string
	Mark                string // short status badge
	Small               bool   // a witness: a single row
	Rows                []row
	Path                string // SVG path of a write through the rows, on the primary
}

// rowY returns the vertical center of the first row with one of the icons.
func (c card) rowY(icons ...string) int {
	return c.Rows[slices.IndexFunc(c.Rows, func(r row) bool { return slices.Contains(icons, r.Icon) })].Y
}

// row represents a component of a node.
type row struct {
	Y                  int // vertical center
	Icon, Title, Value string
	Tone               string
}

// line joins two boxes.
type line struct {
	Path, Tone string
	Label      string
	X, Y       int    // center of the label
	Anchor     string // SVG's text-anchor
}

const (
	firstRowY      = 72 // from a card's top to the center of its first row
	rowHeight      = 46
	lastRowMargin  = 30 // from the center of a card's last row to its bottom
	maxCardNameLen = 20 // in characters
)

// buildDiagram lays out the nodes side by side, or stacked for a narrow screen. A node keeps its position when its role changes.
func buildDiagram(s api.Status, wide bool) diagram {
	p := diagram{Class: "narrow", Width: 360, Says: altText(s), Clients: box{0, 0, 360, 42}}
	if wide {
		p = diagram{Class: "wide", Width: 1000, Says: p.Says, Clients: box{350, 0, 300, 42}}
	}
	var data, witnesses []api.MemberStatus
	for _, m := range s.Members {
		if m.Role == cluster.RoleWitness {
			witnesses = append(witnesses, m)
		} else {
			data = append(data, m)
		}
	}
	lastRowY := firstRowY + len(writePathRows(s, api.MemberStatus{}))*rowHeight
	boxes := layoutCards(len(data), len(witnesses), lastRowY+lastRowMargin, wide)
	for i, m := range append(data, witnesses...) {
		c := buildCard(s, m, boxes[i])
		if m.Name == s.Leader && s.Leader != "" {
			p.Ring, p.Led = c.box, true
		}
		p.Cards = append(p.Cards, c)
		p.Height = max(p.Height, c.Y+c.H+2)
	}
	if !p.Led && len(p.Cards) > 0 {
		p.Ring = p.Cards[0].box
	}
	p.Lines = buildLines(s, p, data)
	return p
}

// layoutCards returns the boxes of the data nodes, then of the witnesses.
func layoutCards(data, witnesses, cardHeight int, wide bool) []box {
	const witnessHeight = 48
	var out []box
	if !wide {
		y := 66
		for range data {
			out = append(out, box{22, y, 336, cardHeight})
			y += cardHeight + 58
		}
		if data > 0 {
			y -= 34
		}
		for range witnesses {
			out = append(out, box{22, y, 336, witnessHeight})
			y += witnessHeight + 14
		}
		return out
	}
	const top, width = 78, 1000
	w, gap := 330, 338
	if data != 2 {
		gap = 96
		w = min(330, (width-2-gap*max(data-1, 0))/max(data, 1))
	}
	x := (width - data*w - max(data-1, 0)*gap) / 2
	for range data {
		out = append(out, box{x, top, w, cardHeight})
		x += w + gap
	}
	y := top + cardHeight + 40
	if data == 2 && witnesses == 1 { // between the data nodes, level with their etcd rows
		y = top + cardHeight - lastRowMargin - witnessHeight/2
	}
	const witnessWidth = 220
	x = (width - witnesses*witnessWidth - max(witnesses-1, 0)*30) / 2
	for range witnesses {
		out = append(out, box{x, y, witnessWidth, witnessHeight})
		x += witnessWidth + 30
	}
	return out
}

func buildCard(s api.Status, m api.MemberStatus, bounds box) card {
	c := card{box: bounds, Name: truncate(m.Name, maxCardNameLen), Address: m.Addr.String(), Tone: "plain"}
	switch {
	case !m.Reachable && m.Waiting != "":
		c.Tone, c.Mark = "warn", "joining"
	case !m.Reachable:
		c.Tone, c.Mark = "bad", "unreachable"
	case m.Maintenance != nil:
		c.Tone, c.Mark = "warn", "maintenance"
	case len(m.Problems) > 0:
		c.Tone, c.Mark = "warn", "see below"
	}
	vote := row{Icon: "vote", Title: "etcd", Value: voteText(m), Tone: "good"}
	if m.Etcd != "voter" {
		vote.Tone = "idle"
	}
	switch {
	case !m.Reachable:
		vote.Tone = "idle"
	case m.EtcdAway != "":
		vote.Value, vote.Tone = m.EtcdAway, "bad"
	}
	if m.Role == cluster.RoleWitness {
		vote.Y, c.Small = bounds.Y+bounds.H/2, true
		vote.Value = describeWitness(m)
		c.Rows = []row{vote}
		return c
	}
	c.Rows = append(writePathRows(s, m), vote)
	for i := range c.Rows {
		c.Rows[i].Y = bounds.Y + firstRowY + i*rowHeight
	}
	if m.Name == s.Leader && m.Reachable {
		c.Path = fmt.Sprintf("M%d %dV%d", bounds.X+30, c.Rows[0].Y, c.rowY("postgres"))
	}
	return c
}

// describeWitness names the role, or else the fault. Which member leads etcd does not matter to the reader.
func describeWitness(m api.MemberStatus) string {
	switch {
	case m.IsVoterDown():
		return "witness, down"
	case m.Reachable && m.EtcdAway != "":
		return m.EtcdAway
	case !m.Voter():
		return "no vote"
	case m.Name == "witness": // the card already has the word
		return "votes"
	}
	return "witness"
}

func voteText(m api.MemberStatus) string {
	switch {
	case m.IsVoterDown():
		return "voter (down)"
	case m.EtcdLeader:
		return "etcd leader"
	case m.Etcd == "voter":
		return "voter"
	case m.Etcd == "learner":
		return "learner"
	}
	return "not a member"
}

// buildLines returns the client, replication and etcd connections.
func buildLines(s api.Status, p diagram, data []api.MemberStatus) []line {
	var out []line
	primary := -1
	for i, m := range data {
		if m.Name == s.Leader && s.Leader != "" {
			primary = i
		}
	}
	wide := p.Class == "wide"
	for i, m := range data {
		c := p.Cards[i]
		out = append(out, line{Path: clientPath(p.Clients, c, wide), Tone: lineTone(m.Reachable, "client")})
		if primary < 0 || i == primary {
			continue
		}
		l := p.Cards[primary]
		if wide && m.Reachable {
			out = append(out, line{Path: connectorPath(c, c.rowY("proxy"), l, l.rowY("open", "shut")), Tone: "client"})
		}
		out = append(out, replicationLine(m, c, l, wide))
	}
	for _, w := range p.Cards[len(data):] {
		for i, m := range data {
			if wide && w.Y < p.Cards[i].Y+p.Cards[i].H {
				y := p.Cards[i].rowY("vote")
				out = append(out, line{Path: connectorPath(p.Cards[i], y, w, y), Tone: lineTone(m.Reachable && w.Tone != "bad", "vote")})
			}
		}
	}
	return out
}

func lineTone(ok bool, tone string) string {
	if ok {
		return tone
	}
	return "cut"
}

func clientPath(from box, c card, wide bool) string {
	if !wide {
		return fmt.Sprintf("M8 %dV%dH%d", from.H-12, c.Rows[0].Y, c.X)
	}
	const bend = 16
	x, y := c.X+c.W/2, from.H/2
	switch {
	case x < from.X:
		return fmt.Sprintf("M%d %dH%dQ%d %d %d %dV%d", from.X, y, x+bend, x, y, x, y+bend, c.Y-1)
	case x > from.X+from.W:
		return fmt.Sprintf("M%d %dH%dQ%d %d %d %dV%d", from.X+from.W, y, x-bend, x, y, x, y+bend, c.Y-1)
	}
	return fmt.Sprintf("M%d %dV%d", x, from.H, c.Y-1)
}

// connectorPath returns an SVG path between the facing sides of two cards.
func connectorPath(a card, ya int, b card, yb int) string {
	xa, xb := a.X+a.W, b.X
	if a.X > b.X {
		xa, xb = a.X, b.X+b.W
	}
	if ya == yb {
		return fmt.Sprintf("M%d %dH%d", xa, ya, xb)
	}
	mid := (xa + xb) / 2
	return fmt.Sprintf("M%d %dC%d %d %d %d %d %d", xa, ya, mid, ya, mid, yb, xb, yb)
}

// replicationLine returns the line from the primary l to the replica c.
func replicationLine(m api.MemberStatus, c, l card, wide bool) line {
	out := line{Tone: "wal", Label: "streaming, lag " + formatLag(m), Anchor: "middle"}
	switch {
	case !m.Reachable || m.Postgres != "replica":
		out.Tone, out.Label = "cut", "no replication"
	case !m.Sync && !m.Remote:
		out.Tone = "wal late"
	}
	if !wide {
		x := c.X + 30
		from, to := l.Y+l.H, c.Y-7
		if l.Y > c.Y {
			from, to = l.Y, c.Y+c.H+7
		}
		out.Path = fmt.Sprintf("M%d %dV%d", x, from, to)
		out.X, out.Y, out.Anchor = x+16, (from+to)/2+5, "start"
		return out
	}
	y := l.rowY("postgres")
	from, to := l.X+l.W, c.X-7
	if l.X > c.X {
		from, to = l.X, c.X+c.W+7
	}
	out.Path, out.X, out.Y = fmt.Sprintf("M%d %dH%d", from, y, to), (from+to)/2, y-11
	if c.W < 300 { // little space between cards
		out.Label = "lag " + formatLag(m)
	}
	return out
}

func formatLag(m api.MemberStatus) string {
	if m.LagBytes < 0 {
		return "unknown"
	}
	return config.FormatBytes(uint64(m.ReplayLag()))
}

func altText(s api.Status) string {
	var parts []string
	for _, m := range s.Members {
		text := m.Name
		switch {
		case !m.Reachable:
			text += " does not answer"
		case m.Role == cluster.RoleWitness:
			text += " is a witness"
		case m.Name == s.Leader:
			text += " is the primary"
		case m.Postgres == "replica":
			text += " is a replica with a lag of " + formatLag(m)
		default:
			text += " has no running PostgreSQL"
		}
		if isBypassing(s, m) && s.Pooler == "" {
			text += " and lets clients bypass HAProxy"
		}
		if m.EtcdLeader {
			text += " and is the etcd leader"
		}
		parts = append(parts, text)
	}
	if s.Gate != nil {
		parts = append(parts, "fencing: "+s.Gate.GateText())
	}
	return strings.Join(parts, "; ") + "."
}

// phase is a failover phase, drawn to scale.
type phase struct {
	Name, Text string
	X, W       float64 // out of 1000
}

// layoutPhases divides a bar of 1000 units among the phases with a positive duration.
func layoutPhases(names []string, durations []time.Duration) []phase {
	var total time.Duration
	for _, d := range durations {
		total += max(d, 0)
	}
	var out []phase
	x := 0.0
	for i, d := range durations {
		if d <= 0 || total == 0 {
			continue
		}
		w := 1000 * float64(d) / float64(total)
		out = append(out, phase{Name: names[i], Text: formatMillis(d), X: x, W: w})
		x += w
	}
	return out
}
