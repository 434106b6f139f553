package top

import (
	"context"
	"fmt"
	"strings"
	"time"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/x/ansi"

	"pgha/api"
)

// RunLive shows first, and then a result of read every two seconds, until the operator quits or ctx is done.
func RunLive(ctx context.Context, first api.Top, read func() (api.Top, error)) error {
	_, err := tea.NewProgram(model{lines: Lines(first), read: read}, tea.WithContext(ctx), tea.WithoutSignalHandler()).Run()
	if err != nil && ctx.Err() == nil {
		return fmt.Errorf("show the sessions: %w", err)
	}
	return nil
}

type model struct {
	read                func() (api.Top, error)
	lines               []string
	width, rows, x, top int
	paused              bool
}

// Init schedules one refresh. The next is scheduled after its result, so that requests never pile up on a slow server.
func (m model) Init() tea.Cmd {
	return tea.Tick(2*time.Second, func(time.Time) tea.Msg {
		t, err := m.read()
		if err != nil {
			return []string{"NO ANSWER: " + api.Printable(err.Error())}
		}
		return Lines(t)
	})
}

func (m model) Update(msg tea.Msg) (tea.Model, tea.Cmd) {
	var cmd tea.Cmd
	switch msg := msg.(type) {
	case []string:
		if cmd = m.Init(); !m.paused {
			m.lines = msg
		}
	case tea.WindowSizeMsg:
		m.width, m.rows = msg.Width, max(msg.Height-1, 0)
	case tea.KeyPressMsg:
		switch key := msg.String(); key {
		case "q", "esc", "ctrl+c":
			cmd = tea.Quit
		case "space":
			m.paused = !m.paused
		default:
			m.top += map[string]int{"up": -1, "down": 1, "pgup": -m.rows, "pgdown": m.rows}[key]
			m.x = max(0, m.x+map[string]int{"left": -20, "right": 20}[key])
		}
	}
	m.top = max(0, min(m.top, len(m.lines)-m.rows))
	return m, cmd
}

func (m model) View() tea.View {
	screen := make([]string, m.rows+1)
	for i, line := range m.lines[m.top:min(len(m.lines), m.top+m.rows)] {
		screen[i] = ansi.Cut(line, m.x, m.x+m.width)
	}
	screen[m.rows] = "q quit   arrows scroll   space pause"
	if m.paused {
		screen[m.rows] = "q quit   arrows scroll   space resume   PAUSED"
	}
	v := tea.NewView(strings.Join(screen, "\n"))
	v.AltScreen = true
	return v
}
