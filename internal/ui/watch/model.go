package watch

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	tea "charm.land/bubbletea/v2"

	"pgha/api"
	"pgha/internal/model/cluster"
)

// page identifies a full-screen view.
type page int

const (
	pageCluster page = iota
	pageEvents
	pageHelp
)

// tickMsg carries the current time, once a second.
type tickMsg time.Time

// model is the state of the screen.
type model struct {
	width, height int
	palette       palette
	now           time.Time

	page     page
	scroll   int    // scrollback offset of the events, in lines
	selected string // member name
	notice   string // feedback for the last key press

	latest       *statusMsg    // nil before the first status
	statusErr    *statusErrMsg // nil while the daemon responds
	failingSince time.Time     // time of the first failed request
	series       timeSeries
	history      historyMsg
	events       []api.Event // oldest first

	prompt *prompt
	op     *operation
	// fetchPlan returns the daemon's plan. If it is nil, prompts show their outline.
	fetchPlan func(q prompt) (api.Plan, error)
	// start runs an operation and sends stepMsg and doneMsg.
	start func(ctx context.Context, q prompt)
}

// operation tracks an operation started here, until the operator dismisses its result.
type operation struct {
	prompt
	started time.Time
	steps   []stepMsg
	result  *doneMsg // nil while running
	cancel  context.CancelFunc
}

type stepMsg struct {
	at   time.Time
	text string
}

type doneMsg struct {
	at  time.Time
	err error
}

// Init implements tea.Model.
func (m model) Init() tea.Cmd { return tea.Batch(tea.RequestBackgroundColor, nextTick()) }

func nextTick() tea.Cmd {
	return tea.Tick(time.Second, func(t time.Time) tea.Msg { return tickMsg(t) })
}

// Update implements tea.Model.
func (m model) Update(msg tea.Msg) (tea.Model, tea.Cmd) {
	switch msg := msg.(type) {
	case tea.WindowSizeMsg:
		m.width, m.height = msg.Width, msg.Height
	case tea.BackgroundColorMsg:
		m.palette.light = !msg.IsDark()
	case tickMsg:
		m.now = time.Time(msg)
		return m, nextTick()
	case statusMsg:
		m = m.applyStatus(msg)
	case statusErrMsg:
		m.now = msg.at
		if m.statusErr == nil {
			m.failingSince = msg.at
		}
		m.statusErr = &msg
	case historyMsg:
		m.history = msg
	case eventMsg:
		m = m.addEvent(msg.event)
	case planMsg:
		m = m.applyPlan(msg)
	case stepMsg:
		if m.op != nil {
			m.now = msg.at
			r := *m.op
			r.steps = append(slices.Clone(r.steps), msg)
			m.op = &r
		}
	case doneMsg:
		if m.op != nil {
			m.now = msg.at
			r := *m.op
			r.result = &msg
			m.op = &r
		}
	case tea.KeyPressMsg:
		return m.handleKey(msg.String())
	}
	return m, nil
}

func (m model) applyStatus(a statusMsg) model {
	m.now, m.latest, m.statusErr = a.at, &a, nil
	m.series = m.series.add(a.at, a.status)
	names := m.memberNames()
	if !slices.Contains(names, m.selected) {
		m.selected = a.status.SeenBy
	}
	if !slices.Contains(names, m.selected) && len(names) > 0 {
		m.selected = names[0]
	}
	if m.prompt != nil && m.prompt.leader != a.status.Leader {
		m.prompt, m.notice = nil, "The primary has changed, so the operation was not started. Check the status."
	}
	return m
}

// addEvent inserts an event in time order, ignoring duplicates.
func (m model) addEvent(e api.Event) model {
	i, found := slices.BinarySearchFunc(m.events, e, func(a, b api.Event) int {
		return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.Node, b.Node))
	})
	if found {
		return m
	}
	m.events = slices.Insert(slices.Clone(m.events), i, e)
	if m.scroll > 0 { // keep the visible lines in place
		m.scroll += len(eventLines(e, m.width))
	}
	if excess := len(m.events) - maxEvents; excess > 0 {
		m.events = m.events[excess:]
	}
	return m
}

func (m model) memberNames() []string {
	var out []string
	if m.latest != nil {
		for _, member := range m.latest.status.Members {
			out = append(out, member.Name)
		}
	}
	return out
}

func (m model) selectedMember() (api.MemberStatus, bool) {
	if m.latest != nil {
		for _, member := range m.latest.status.Members {
			if member.Name == m.selected {
				return member, true
			}
		}
	}
	return api.MemberStatus{}, false
}

func (m model) handleKey(key string) (tea.Model, tea.Cmd) {
	m.notice = ""
	switch {
	case m.prompt != nil:
		return m.handlePromptKey(key)
	case m.op != nil && m.page == pageCluster:
		return m.handleOperationKey(key)
	}
	switch key {
	case "q", "ctrl+c":
		if m.op != nil && m.op.result == nil {
			m.page = pageCluster
			return m.handleOperationKey(key)
		}
		return m, tea.Quit
	case "esc":
		m.page, m.scroll = pageCluster, 0
	case "?", "h":
		m.page = togglePage(m.page, pageHelp)
	case "e":
		m.page, m.scroll = togglePage(m.page, pageEvents), 0
	case "up", "k", "down", "j", "pgup", "pgdown", "home", "end":
		return m.move(key), nil
	case "s", "m":
		m.page = pageCluster
		if m.op != nil {
			return m.handleOperationKey(key)
		}
		return m.openPrompt(key).requestPlan()
	}
	return m, nil
}

func togglePage(current, to page) page {
	if current == to {
		return pageCluster
	}
	return to
}

// openPrompt opens the prompt bound to key.
func (m model) openPrompt(key string) model {
	if m.latest == nil || m.statusErr != nil {
		m.notice = "pgha does not answer on this host, so no operation can be started here."
		return m
	}
	f := promptSwitchover
	if key == "m" {
		f = promptMaintenance
	}
	m.prompt, m.notice = f(m.latest.status, m.selected)
	return m
}

// requestPlan asks the daemon for the plan of a new prompt. The status alone lacks the warnings that the command shows.
func (m model) requestPlan() (tea.Model, tea.Cmd) {
	q := m.prompt
	if q == nil || m.fetchPlan == nil {
		return m, nil
	}
	q.pending = true
	return m, func() tea.Msg {
		plan, err := m.fetchPlan(*q)
		return planMsg{q, plan, err}
	}
}

func (m model) applyPlan(msg planMsg) model {
	if m.prompt != msg.prompt { // closed meanwhile
		return m
	}
	if msg.err != nil && !errors.Is(msg.err, errors.ErrUnsupported) {
		m.prompt, m.notice = nil, "Nothing was changed: "+api.Printable(msg.err.Error())
		return m
	}
	q := *m.prompt
	q.pending = false
	if msg.err == nil {
		q.plan = msg.plan
	}
	m.prompt = &q
	return m
}

// handlePromptKey handles a key while a prompt is open. Only y starts the operation.
func (m model) handlePromptKey(key string) (tea.Model, tea.Cmd) {
	switch key {
	case "y", "Y":
		if m.prompt.pending {
			return m, nil
		}
		ctx, stop := context.WithCancel(context.Background())
		q, start := *m.prompt, m.start
		m.op, m.prompt = &operation{prompt: q, started: m.now, cancel: stop}, nil
		return m, func() tea.Msg { start(ctx, q); return nil }
	case "n", "N", "esc", "q", "ctrl+c":
		m.prompt, m.notice = nil, "Nothing was changed."
	}
	return m, nil
}

// handleOperationKey handles a key while an operation or its result is shown.
func (m model) handleOperationKey(key string) (tea.Model, tea.Cmd) {
	switch {
	case m.op.result != nil:
		m.op = nil // any key dismisses the result, then has its usual effect
		if key == "esc" || key == "enter" || key == "space" {
			return m, nil
		}
		return m.handleKey(key)
	case key == "ctrl+c":
		m.op.cancel()
		m.notice = "Interrupting the operation. The resulting state is shown in a moment."
	case key == "up" || key == "down":
		return m.move(key), nil
	case key == "e" || key == "?":
		m.page = pageEvents
		if key == "?" {
			m.page = pageHelp
		}
	default:
		m.notice = "The " + m.op.kind + " is in progress: wait for it, or press Ctrl-C to interrupt it."
	}
	return m, nil
}

// move selects another node, or scrolls the events.
func (m model) move(key string) model {
	if m.page == pageEvents {
		delta := map[string]int{"up": 1, "k": 1, "down": -1, "j": -1, "pgup": m.height - 4,
			"pgdown": 4 - m.height, "home": 1 << 20, "end": -1 << 20}
		m.scroll = min(max(0, m.scroll+delta[key]), max(0, len(m.allEventLines())-m.eventsHeight()))
		return m
	}
	names := m.memberNames()
	i := slices.Index(names, m.selected)
	switch {
	case len(names) == 0:
	case (key == "up" || key == "k") && i > 0:
		m.selected = names[i-1]
	case (key == "down" || key == "j") && i < len(names)-1:
		m.selected = names[i+1]
	}
	return m
}

func isWitness(s api.Status, name string) bool {
	return slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == name && m.Role == cluster.RoleWitness })
}
