package web

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"html/template"
	"io/fs"
	"log/slog"
	"mime"
	"net/http"
	"path"
	"strings"
	"time"

	"pgha/api"
	"pgha/assets"
	"pgha/internal/model/cluster"
	"pgha/internal/ui/prose"
)

const (
	// maxFormSize is in bytes. The largest form holds a session token and a reason.
	maxFormSize = 16 << 10
	// writeTimeout aborts a response that the client does not read.
	writeTimeout = 30 * time.Second
	// pagePrefix prefixes all pages but the overview. Other paths belong to the API.
	pagePrefix = api.PagePath
)

// Options configures a [Server].
type Options struct {
	Source Source
	Access Access
	Log    *slog.Logger
	// Commands are the commands of pgha, which the pages highlight in advice.
	Commands []prose.Command
	// Doctor checks all nodes and returns the findings, most severe first. Nil disables the doctor page.
	Doctor func(ctx context.Context) ([]Finding, error)
	// Databases lists the applications' databases, sorted by name.
	Databases func(ctx context.Context) ([]Database, error)
}

// Server serves the web UI.
type Server struct {
	access      Access
	log         *slog.Logger
	commands    prose.CommandFinder
	cache       statusCache
	runs        runTracker
	checks      doctorCache
	databases   databaseCache
	mux         *http.ServeMux
	pages       map[string]*template.Template
	files       map[string]staticFile
	crossOrigin *http.CrossOriginProtection
}

// staticFile is an asset whose content never changes for a given URL.
type staticFile struct {
	data        []byte
	contentType string
}

// New returns the web UI of a node. It queries the daemon only on demand.
func New(o Options) (*Server, error) {
	s := &Server{access: o.Access, log: o.Log.With("component", "page"), cache: statusCache{source: o.Source},
		commands: prose.NewCommandFinder(o.Commands), mux: http.NewServeMux(), crossOrigin: http.NewCrossOriginProtection()}
	s.runs.source, s.checks.check = o.Source, o.Doctor
	s.databases.list = o.Databases
	if err := s.loadAssets(assets.Web); err != nil {
		return nil, fmt.Errorf("load page: %w", err)
	}
	s.mux.HandleFunc("GET /{$}", s.requireLogin(s.handleOverview))
	s.mux.HandleFunc("GET "+pagePrefix+"assets/{version}/{name}", s.handleAsset)
	s.mux.HandleFunc("GET "+pagePrefix+"login", s.handleLoginForm)
	s.mux.HandleFunc("POST "+pagePrefix+"login", s.handleLogin)
	s.mux.HandleFunc("POST "+pagePrefix+"logout", s.requireLogin(s.requireCSRFToken(s.handleLogout)))
	s.mux.HandleFunc("GET "+api.PageEnter, s.handleLoginLink)
	s.mux.HandleFunc("GET "+pagePrefix+"doctor", s.requireLogin(s.handleDoctor))
	s.mux.HandleFunc("GET "+pagePrefix+"history", s.requireLogin(s.handleHistory))
	s.mux.HandleFunc("POST "+pagePrefix+"view", s.requireMemberOrigin(s.handleOverview))
	s.mux.HandleFunc("GET "+pagePrefix+"do/{action}", s.requireLogin(s.handleConfirm))
	s.mux.HandleFunc("POST "+pagePrefix+"do/{action}", s.requireLogin(s.requireCSRFToken(s.handleAction)))
	s.mux.HandleFunc("GET "+pagePrefix+"runs/{id}", s.requireLogin(s.handleRun))
	s.mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		s.renderError(w, http.StatusNotFound, "There is no such page.")
	})
	return s, nil
}

// loadAssets reads the static files and parses the templates. Asset URLs include a content hash.
func (s *Server) loadAssets(fsys fs.FS) error {
	s.files, s.pages = map[string]staticFile{}, map[string]*template.Template{}
	sum := sha256.New()
	var pages []string
	err := fs.WalkDir(fsys, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := fs.ReadFile(fsys, name)
		if err != nil {
			return err
		}
		base := path.Base(name)
		if path.Ext(base) == ".html" {
			if base != "layout.html" {
				pages = append(pages, name)
			}
			return nil
		}
		sum.Write(data)
		contentType := mime.TypeByExtension(path.Ext(base))
		if path.Ext(base) == ".woff2" {
			contentType = "font/woff2"
		}
		s.files[base] = staticFile{data, contentType}
		return nil
	})
	if err != nil {
		return err
	}
	version := hex.EncodeToString(sum.Sum(nil))[:12]
	funcs := template.FuncMap{
		"asset": func(name string) string { return pagePrefix + "assets/" + version + "/" + name },
		"iso":   func(t time.Time) string { return t.UTC().Format(time.RFC3339) },
		"clock": func(t time.Time) string { return t.UTC().Format("15:04:05") },
		"day":   func(t time.Time) string { return t.UTC().Format("2 Jan 15:04:05") },
		"add":   func(a, b int) int { return a + b },
		"half":  func(a int) int { return a / 2 },
		"join":  strings.Join,
		"spans": s.commands.Split,
	}
	for _, name := range pages {
		t, err := template.New("layout.html").Funcs(funcs).ParseFS(fsys, path.Join(path.Dir(name), "layout.html"), name)
		if err != nil {
			return err
		}
		s.pages[strings.TrimSuffix(path.Base(name), ".html")] = t
	}
	return nil
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	// Limit how long a slow client can hold resources.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(writeTimeout))
	r.Body = http.MaxBytesReader(w, r.Body, maxFormSize)
	h := w.Header()
	h.Set("Cache-Control", "no-store")
	h.Set("Content-Security-Policy", s.contentSecurityPolicy())
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("X-Frame-Options", "DENY")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Permissions-Policy", "camera=(), geolocation=(), microphone=()")
	s.mux.ServeHTTP(w, r)
}

// contentSecurityPolicy allows only this node's resources and requests to other members.
func (s *Server) contentSecurityPolicy() string {
	return "default-src 'none'; script-src 'self'; style-src 'self'; font-src 'self'; img-src 'self'; connect-src " +
		strings.Join(append([]string{"'self'"}, memberOrigins(s.cache.lastStatus())...), " ") +
		"; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
}

// memberOrigins returns the members' origins as CSP sources. Browsers accept no IPv6 address there, so IPv6 falls back to "https:".
func memberOrigins(s api.Status) []string {
	var out []string
	for _, m := range s.Members {
		switch {
		case m.API == "":
		case m.Addr.Is6():
			return []string{"https:"}
		default:
			out = append(out, "https://"+m.API)
		}
	}
	return out
}

func (s *Server) handleAsset(w http.ResponseWriter, r *http.Request) {
	f, ok := s.files[r.PathValue("name")]
	if !ok {
		s.renderError(w, http.StatusNotFound, "There is no such file.")
		return
	}
	w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
	w.Header().Set("Content-Type", f.contentType)
	_, _ = w.Write(f.data) // fails only if the client disconnected
}

// page is the data passed to every template.
type page struct {
	Title     string
	Health    string // colours the icon
	Live      int    // refresh interval in seconds; 0 for a static page
	User      string // "" if not logged in
	Token     string // CSRF token
	Operator  bool   // may start operations
	Pass      string // read-only token for other members' views
	Members   []link // the other data nodes' pages
	Witnesses []link
	Base      string // this node's origin, if embedded in another member's page
	Body      any
}

type link struct{ Name, Origin string }

// render writes a page. It buffers the output, so a template error sends no partial page.
func (s *Server) render(w http.ResponseWriter, status int, name string, p page) {
	var b bytes.Buffer
	if err := s.pages[name].Execute(&b, p); err != nil {
		s.log.Error("cannot render page", "page", name, "err", err)
		http.Error(w, "This page cannot be displayed: pgha logs shows why.", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Security-Policy", s.contentSecurityPolicy()) // the members may have just been loaded
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	_, _ = w.Write(b.Bytes()) // fails only if the client disconnected
}

// renderError serves a message without cluster data, so it is safe before a login.
func (s *Server) renderError(w http.ResponseWriter, status int, text string) {
	s.render(w, status, "message", page{Title: text, Health: "unknown", Body: text})
}

func isBodyTooLarge(err error) bool {
	var e *http.MaxBytesError
	return errors.As(err, &e)
}

const (
	refreshSeconds = 2
	// viewTokenTTL is how long an open page may query other members.
	viewTokenTTL = sessionTTL
)

func (s *Server) handleOverview(w http.ResponseWriter, r *http.Request, v visitor) {
	snap, err := s.cache.get(r.Context())
	if err != nil {
		s.renderUnavailable(w, r, v, err)
		return
	}
	body := buildOverview(snap.status, snap.events, s.cache.samples(r.Context()), s.commands, time.Now())
	body.Examines = s.checks.check != nil
	body.Databases = s.databases.get(r.Context(), v)
	p := s.newPage(v, snap.status)
	p.Title = body.Writes.Headline + " · " + body.Health + " · " + body.Cluster
	p.Live, p.Body = refreshSeconds, body
	if v.session == "" { // embedded in another member's page
		p.Base = "https://" + r.Host
	}
	s.render(w, http.StatusOK, "overview", p)
}

// newPage returns a page with the visitor and cluster fields set.
func (s *Server) newPage(v visitor, st api.Status) page {
	p := page{Health: pageTone(st), User: v.Name}
	for _, m := range st.Members {
		switch {
		case m.Name == st.SeenBy || m.API == "":
		case m.Role == cluster.RoleWitness: // cannot verify the data nodes' tokens
			p.Witnesses = append(p.Witnesses, link{m.Name, "https://" + m.API})
		default:
			p.Members = append(p.Members, link{m.Name, "https://" + m.API})
		}
	}
	if v.session != "" {
		p.Token = v.csrfToken()
		p.Pass, _ = s.access.SignSession(api.Caller{Name: v.Name}, viewTokenTTL) // on failure, other members are only linked
	}
	return p
}

// renderUnavailable serves the error page for a failed daemon request.
func (s *Server) renderUnavailable(w http.ResponseWriter, r *http.Request, v visitor, err error) {
	if r.Context().Err() != nil {
		return // the client disconnected
	}
	s.log.Warn("cannot read the status for the page", "err", err)
	p := s.newPage(v, s.cache.lastStatus())
	text := "This node cannot determine the cluster's status. Try another node, or find the cause: pgha logs."
	if refusal, ok := errors.AsType[*cluster.Error](err); ok {
		text = formatSentence(refusal.Message)
	}
	p.Title, p.Body = prose.UnknownHeadline, s.commands.Split(text)
	p.Health, p.Live = "unknown", refreshSeconds
	s.render(w, http.StatusServiceUnavailable, "unavailable", p)
}

// lastStatus returns the last successfully read status, or the zero value.
func (c *statusCache) lastStatus() api.Status {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lastGood
}
