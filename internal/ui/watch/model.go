package watch

import (
	"cmp"
	"context"
	"slices"
	"time"

	tea "charm.land/bubbletea/v2"

	"pgha/api"
	"pgha/internal/model/cluster"
)

// page is what fills the screen.
type page int

const (
	pageCluster page = iota
	pageEvents
	pageHelp
)

// tick tells the time, once a second.
type tick time.Time

// model is everything that the screen shows.
type model struct {
	width, height int
	palette       palette
	now           time.Time

	page   page
	scroll int    // lines that the events are scrolled back
	chosen string // a member's name
	notice string // the answer to the last key, until the next

	seen   *answered // the last status; nil before the first
	silent *silence  // why there has been no answer since; nil while there is one
	since  time.Time // the first question that was not answered
	trail  trail
	notes  recalled
	events []api.Event // the oldest first

	ask *question
	run *run
	// start runs an operation and sends step and ended.
	start func(ctx context.Context, q question)
}

// run is an operation that was begun here, until its end was read.
type run struct {
	question
	began time.Time
	steps []step
	end   *ended // nil while it runs
	stop  context.CancelFunc
}

type step struct {
	at   time.Time
	text string
}

type ended struct {
	at  time.Time
	err error
}

// Init implements tea.Model.
func (m model) Init() tea.Cmd { return tea.Batch(tea.RequestBackgroundColor, ticking()) }

func ticking() tea.Cmd { return tea.Tick(time.Second, func(t time.Time) tea.Msg { return tick(t) }) }

// Update implements tea.Model.
func (m model) Update(msg tea.Msg) (tea.Model, tea.Cmd) {
	switch msg := msg.(type) {
	case tea.WindowSizeMsg:
		m.width, m.height = msg.Width, msg.Height
	case tea.BackgroundColorMsg:
		m.palette.light = !msg.IsDark()
	case tick:
		m.now = time.Time(msg)
		return m, ticking()
	case answered:
		m = m.answered(msg)
	case silence:
		m.now = msg.at
		if m.silent == nil {
			m.since = msg.at
		}
		m.silent = &msg
	case recalled:
		m.notes = msg
	case happened:
		m = m.happened(msg.event)
	case step:
		if m.run != nil {
			m.now = msg.at
			r := *m.run
			r.steps = append(slices.Clone(r.steps), msg)
			m.run = &r
		}
	case ended:
		if m.run != nil {
			m.now = msg.at
			r := *m.run
			r.end = &msg
			m.run = &r
		}
	case tea.KeyPressMsg:
		return m.key(msg.String())
	}
	return m, nil
}

func (m model) answered(a answered) model {
	m.now, m.seen, m.silent = a.at, &a, nil
	m.trail = m.trail.add(a.at, a.status)
	names := m.names()
	if !slices.Contains(names, m.chosen) {
		m.chosen = a.status.SeenBy
	}
	if !slices.Contains(names, m.chosen) && len(names) > 0 {
		m.chosen = names[0]
	}
	if m.ask != nil && m.ask.leader != a.status.Leader {
		m.ask, m.notice = nil, "The primary has changed meanwhile, and nothing was begun. Look again."
	}
	return m
}

// happened puts an event where its time says, unless it is there already.
func (m model) happened(e api.Event) model {
	i, found := slices.BinarySearchFunc(m.events, e, func(a, b api.Event) int {
		return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.Node, b.Node))
	})
	if found {
		return m
	}
	m.events = slices.Insert(slices.Clone(m.events), i, e)
	if m.scroll > 0 { // what is being read stays where it is
		m.scroll += len(eventLines(e, m.width))
	}
	if over := len(m.events) - eventsKept; over > 0 {
		m.events = m.events[over:]
	}
	return m
}

func (m model) names() []string {
	var out []string
	if m.seen != nil {
		for _, member := range m.seen.status.Members {
			out = append(out, member.Name)
		}
	}
	return out
}

// member is the chosen one.
func (m model) member() (api.MemberStatus, bool) {
	if m.seen != nil {
		for _, member := range m.seen.status.Members {
			if member.Name == m.chosen {
				return member, true
			}
		}
	}
	return api.MemberStatus{}, false
}

// key answers a key that was pressed.
func (m model) key(key string) (tea.Model, tea.Cmd) {
	m.notice = ""
	switch {
	case m.ask != nil:
		return m.answerKey(key)
	case m.run != nil && m.page == pageCluster:
		return m.runKey(key)
	}
	switch key {
	case "q", "ctrl+c":
		if m.run != nil && m.run.end == nil {
			m.page = pageCluster
			return m.runKey(key)
		}
		return m, tea.Quit
	case "esc":
		m.page, m.scroll = pageCluster, 0
	case "?", "h":
		m.page = toggled(m.page, pageHelp)
	case "e":
		m.page, m.scroll = toggled(m.page, pageEvents), 0
	case "up", "k", "down", "j", "pgup", "pgdown", "home", "end":
		return m.move(key), nil
	case "s", "m":
		m.page = pageCluster
		m = m.asks(key)
	}
	return m, nil
}

func toggled(now, to page) page {
	if now == to {
		return pageCluster
	}
	return to
}

// asks puts the question that belongs to a key.
func (m model) asks(key string) model {
	if m.seen == nil || m.silent != nil {
		m.notice = "pgha does not answer on this host: nothing can be done from here."
		return m
	}
	f := askSwitchover
	if key == "m" {
		f = askMaintenance
	}
	m.ask, m.notice = f(m.seen.status, m.chosen)
	return m
}

// answerKey answers the question that is on the screen. Only y begins something.
func (m model) answerKey(key string) (tea.Model, tea.Cmd) {
	switch key {
	case "y", "Y":
		ctx, stop := context.WithCancel(context.Background())
		q, start := *m.ask, m.start
		m.run, m.ask = &run{question: q, began: m.now, stop: stop}, nil
		return m, func() tea.Msg { start(ctx, q); return nil }
	case "n", "N", "esc", "q", "ctrl+c":
		m.ask, m.notice = nil, "Nothing was changed."
	}
	return m, nil
}

// runKey is for while an operation runs, and until its end has been read.
func (m model) runKey(key string) (tea.Model, tea.Cmd) {
	switch {
	case m.run.end != nil:
		m.run = nil // any key; what it means besides is looked at anew
		if key == "esc" || key == "enter" || key == "space" {
			return m, nil
		}
		return m.key(key)
	case key == "ctrl+c":
		m.run.stop()
		m.notice = "Asked to end: what state that leaves comes in a moment."
	case key == "up" || key == "down":
		return m.move(key), nil
	case key == "e" || key == "?":
		m.page = pageEvents
		if key == "?" {
			m.page = pageHelp
		}
	default:
		m.notice = "The " + m.run.kind + " is under way: wait for its end, or Ctrl-C to interrupt it."
	}
	return m, nil
}

// move chooses another node, or scrolls.
func (m model) move(key string) model {
	if m.page == pageEvents {
		by := map[string]int{"up": 1, "k": 1, "down": -1, "j": -1, "pgup": m.height - 4, "pgdown": 4 - m.height, "home": 1 << 20, "end": -1 << 20}
		m.scroll = min(max(0, m.scroll+by[key]), max(0, len(m.story())-m.room()))
		return m
	}
	names := m.names()
	i := slices.Index(names, m.chosen)
	switch {
	case len(names) == 0:
	case (key == "up" || key == "k") && i > 0:
		m.chosen = names[i-1]
	case (key == "down" || key == "j") && i < len(names)-1:
		m.chosen = names[i+1]
	}
	return m
}

// isWitness says whether the named member holds no PostgreSQL.
func isWitness(s api.Status, name string) bool {
	return slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == name && m.Role == cluster.RoleWitness })
}
