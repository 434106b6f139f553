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
)

const (
	// formLimit bounds a form, in bytes; the longest has a session and a reason.
	formLimit = 16 << 10
	// writeTimeout ends an answer that nobody takes.
	writeTimeout = 30 * time.Second
	// pagePrefix is where everything but the first page is; the API has the rest.
	pagePrefix = api.PagePath
)

// Options make a [Server].
type Options struct {
	Source Source
	Access Access
	Log    *slog.Logger
	// Examine looks at all nodes for what is wrong, the worst first; nil: nobody does.
	Examine func(ctx context.Context) ([]Finding, error)
}

// Server answers browsers.
type Server struct {
	access   Access
	log      *slog.Logger
	watch    watcher
	runs     runs
	examiner examiner
	mux      *http.ServeMux
	pages    map[string]*template.Template
	files    map[string]file
	cross    *http.CrossOriginProtection
}

// file is one that every page needs. It never changes under its address.
type file struct {
	data []byte
	kind string
}

// New returns the page of one node. It asks nothing before somebody looks at it.
func New(o Options) (*Server, error) {
	s := &Server{access: o.Access, log: o.Log.With("component", "page"), watch: watcher{from: o.Source}, mux: http.NewServeMux(), cross: http.NewCrossOriginProtection()}
	s.runs.source, s.examiner.look = o.Source, o.Examine
	if err := s.load(assets.Web); err != nil {
		return nil, fmt.Errorf("load page: %w", err)
	}
	s.mux.HandleFunc("GET /{$}", s.loggedIn(s.overview))
	s.mux.HandleFunc("GET "+pagePrefix+"assets/{version}/{name}", s.asset)
	s.mux.HandleFunc("GET "+pagePrefix+"login", s.loginForm)
	s.mux.HandleFunc("POST "+pagePrefix+"login", s.login)
	s.mux.HandleFunc("POST "+pagePrefix+"logout", s.loggedIn(s.confirmed(s.logout)))
	s.mux.HandleFunc("GET "+api.PageEnter, s.enter)
	s.mux.HandleFunc("GET "+pagePrefix+"doctor", s.loggedIn(s.doctor))
	s.mux.HandleFunc("GET "+pagePrefix+"history", s.loggedIn(s.history))
	s.mux.HandleFunc("POST "+pagePrefix+"view", s.fromMember(s.overview))
	s.mux.HandleFunc("GET "+pagePrefix+"do/{action}", s.loggedIn(s.ask))
	s.mux.HandleFunc("POST "+pagePrefix+"do/{action}", s.loggedIn(s.confirmed(s.do)))
	s.mux.HandleFunc("GET "+pagePrefix+"runs/{id}", s.loggedIn(s.run))
	s.mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		s.fail(w, http.StatusNotFound, "There is no such page.")
	})
	return s, nil
}

// load reads the files and parses the pages, whose addresses carry a mark of what
// is in them.
func (s *Server) load(from fs.FS) error {
	s.files, s.pages = map[string]file{}, map[string]*template.Template{}
	sum := sha256.New()
	var pages []string
	err := fs.WalkDir(from, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := fs.ReadFile(from, name)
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
		kind := mime.TypeByExtension(path.Ext(base))
		if path.Ext(base) == ".woff2" {
			kind = "font/woff2"
		}
		s.files[base] = file{data, kind}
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
	}
	for _, name := range pages {
		t, err := template.New("layout.html").Funcs(funcs).ParseFS(from, path.Join(path.Dir(name), "layout.html"), name)
		if err != nil {
			return err
		}
		s.pages[strings.TrimSuffix(path.Base(name), ".html")] = t
	}
	return nil
}

// ServeHTTP answers a browser.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	// Who reads slowly holds nothing for longer than this.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(writeTimeout))
	r.Body = http.MaxBytesReader(w, r.Body, formLimit)
	h := w.Header()
	h.Set("Cache-Control", "no-store")
	h.Set("Content-Security-Policy", s.policy())
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("X-Frame-Options", "DENY")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Permissions-Policy", "camera=(), geolocation=(), microphone=()")
	s.mux.ServeHTTP(w, r)
}

// policy lets the page have what this node serves, and ask the other members.
func (s *Server) policy() string {
	return "default-src 'none'; script-src 'self'; style-src 'self'; font-src 'self'; img-src 'self'; connect-src " +
		strings.Join(append([]string{"'self'"}, origins(s.watch.known())...), " ") +
		"; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
}

// origins are where a cluster's members have their pages, as a policy can name them: browsers
// know no IPv6 address there, and then https as such has to do.
func origins(s api.Status) []string {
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

func (s *Server) asset(w http.ResponseWriter, r *http.Request) {
	f, ok := s.files[r.PathValue("name")]
	if !ok {
		s.fail(w, http.StatusNotFound, "There is no such file.")
		return
	}
	w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
	w.Header().Set("Content-Type", f.kind)
	_, _ = w.Write(f.data) // the browser has gone; nobody to tell
}

// page is what every template gets.
type page struct {
	Title     string
	Health    string // colours the icon
	Live      int    // seconds between two looks; 0: the page does not change
	User      string // "" for a stranger
	Token     string // for forms
	Operator  bool   // may have things done
	Pass      string // lets the other members show what they see
	Members   []link // the other data nodes' pages
	Witnesses []link
	Base      string // "" or, for a page that another member's shows, where this one is
	Body      any
}

type link struct{ Name, Origin string }

// show writes a page, whole or not at all.
func (s *Server) show(w http.ResponseWriter, status int, name string, p page) {
	var b bytes.Buffer
	if err := s.pages[name].Execute(&b, p); err != nil {
		s.log.Error("cannot write page", "page", name, "err", err)
		http.Error(w, "This page cannot be shown: pgha logs says why.", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Security-Policy", s.policy()) // the members may be known only now
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	_, _ = w.Write(b.Bytes()) // the browser has gone; nobody to tell
}

// fail shows one sentence, without anything that a stranger must not know.
func (s *Server) fail(w http.ResponseWriter, status int, text string) {
	s.show(w, status, "message", page{Title: text, Health: "unknown", Body: text})
}

// tooLarge tells whether a form was cut off.
func tooLarge(err error) bool {
	var e *http.MaxBytesError
	return errors.As(err, &e)
}
