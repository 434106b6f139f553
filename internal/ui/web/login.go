package web

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
)

// Access says who may see the page. *node.Node is one.
type Access interface {
	// Authenticate tells who asks by what comes with the request itself: a
	// certificate of the cluster, or a password.
	Authenticate(r *http.Request) (api.Caller, error)
	CheckPassword(ctx context.Context, addr netip.Addr, user, password string) (api.Caller, error)
	// TakePageLink tells for whom a link was made, once.
	RedeemPageLink(key string) (api.Caller, error)
	// SignSession makes a token by which all data nodes know the caller again.
	SignSession(c api.Caller, life time.Duration) (string, error)
	VerifySession(token string) (api.Caller, error)
}

// sessionLife is a shift and a bit.
const sessionLife = 12 * time.Hour

// visitor is who looks at the page.
type visitor struct {
	api.Caller
	session string
}

// token belongs to the session and to no other: what is posted has to have it.
func (v visitor) token() string {
	m := hmac.New(sha256.New, []byte(v.session))
	m.Write([]byte("pgha page"))
	return hex.EncodeToString(m.Sum(nil))
}

var errStranger = errors.New("not logged in")

// session tells who asks, by the cookie.
func (s *Server) session(r *http.Request) (visitor, error) {
	c, err := r.Cookie(api.SessionCookie)
	if err != nil {
		return visitor{}, errStranger
	}
	who, err := s.access.VerifySession(c.Value)
	return visitor{who, c.Value}, err
}

type visited func(w http.ResponseWriter, r *http.Request, v visitor)

// loggedIn lets those through who have a session, or bring a certificate or a
// password with them: they get a session.
func (s *Server) loggedIn(next visited) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		v, err := s.session(r)
		if err != nil {
			if v.Caller, err = s.access.Authenticate(r); err == nil {
				v.session, err = s.begin(w, v.Caller)
			}
		}
		if err != nil {
			to := pagePrefix + "login"
			if r.Method == http.MethodGet && r.URL.Path != "/" {
				to += "?to=" + r.URL.Path
			}
			http.Redirect(w, r, to, http.StatusSeeOther)
			return
		}
		next(w, r, v)
	}
}

// begin gives the browser a session.
func (s *Server) begin(w http.ResponseWriter, c api.Caller) (string, error) {
	token, err := s.access.SignSession(c, sessionLife)
	if err != nil {
		return "", err
	}
	http.SetCookie(w, &http.Cookie{Name: api.SessionCookie, Value: token, Path: "/", MaxAge: int(sessionLife.Seconds()), Secure: true, HttpOnly: true, SameSite: http.SameSiteLaxMode})
	return token, nil
}

// confirmed lets through what this session's own page has posted.
func (s *Server) confirmed(next visited) visited {
	return func(w http.ResponseWriter, r *http.Request, v visitor) {
		err := r.ParseForm()
		switch {
		case tooLarge(err):
			s.fail(w, http.StatusRequestEntityTooLarge, "That is too long. Nothing was done.")
		case err != nil:
			s.fail(w, http.StatusBadRequest, "The form cannot be read. Nothing was done.")
		case s.cross.Check(r) != nil || !hmac.Equal([]byte(r.PostForm.Get("token")), []byte(v.token())):
			s.fail(w, http.StatusForbidden, "This was not sent from this page, or you have logged in again since. Nothing was done: reload the page.")
		default:
			next(w, r, v)
		}
	}
}

// fromMember lets the pages of the other members show what this node sees, with
// the pass that every page of the cluster holds.
func (s *Server) fromMember(next visited) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		who, err := s.access.VerifySession(r.PostFormValue("pass"))
		if err != nil {
			s.fail(w, http.StatusForbidden, "Log in on this node.")
			return
		}
		l, err := s.watch.look(r.Context()) // nobody may have looked at this page before
		if err != nil {
			s.unwell(w, r, visitor{Caller: who}, err)
			return
		}
		origin := r.Header.Get("Origin")
		if !ofMember(l.status, origin) {
			s.fail(w, http.StatusForbidden, "Only the pages of this cluster's members may ask for this.")
			return
		}
		w.Header().Set("Access-Control-Allow-Origin", origin)
		w.Header().Set("Vary", "Origin")
		next(w, r, visitor{Caller: who})
	}
}

// ofMember tells whether a page of that origin is a member's, which may have been
// opened by the host's name. The pass is what protects; this keeps strangers from
// trying.
func ofMember(s api.Status, origin string) bool {
	u, err := url.Parse(origin)
	if err != nil || u.Scheme != "https" {
		return false
	}
	return slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool {
		host, port, err := net.SplitHostPort(m.API)
		first, _, _ := strings.Cut(u.Hostname(), ".")
		return err == nil && u.Port() == port && (u.Hostname() == host || first == m.Name)
	})
}

type loginPage struct {
	User, Error, To string
}

func (s *Server) loginForm(w http.ResponseWriter, r *http.Request) {
	s.show(w, http.StatusOK, "login", page{Title: "Log in", Health: "unknown", Body: loginPage{User: cluster.AdminUser, To: inside(r.URL.Query().Get("to"))}})
}

// inside returns where to go after the login: a page of this node, never another
// host's.
func inside(to string) string {
	if !strings.HasPrefix(to, pagePrefix) || strings.ContainsAny(to, "\\?#") || strings.Contains(to, "//") {
		return "/"
	}
	return to
}

func (s *Server) login(w http.ResponseWriter, r *http.Request) {
	again := func(status int, text string) {
		s.show(w, status, "login", page{Title: "Log in", Health: "unknown", Body: loginPage{User: r.PostForm.Get("user"), To: inside(r.PostForm.Get("to")), Error: text}})
	}
	if err := r.ParseForm(); err != nil || s.cross.Check(r) != nil {
		again(http.StatusBadRequest, "That cannot be read. Try again.")
		return
	}
	from, _ := netip.ParseAddrPort(r.RemoteAddr) // without one, it shares its limits with its like
	who, err := s.access.CheckPassword(r.Context(), from.Addr().Unmap(), r.PostForm.Get("user"), r.PostForm.Get("password"))
	if err == nil {
		_, err = s.begin(w, who)
	}
	var refusal *cluster.Error
	switch {
	case err == nil:
		http.Redirect(w, r, inside(r.PostForm.Get("to")), http.StatusSeeOther)
	case errors.As(err, &refusal):
		again(refusal.Code.HTTPStatus(), sentence(refusal.Message))
	default:
		s.log.Warn("cannot check a password", "err", err)
		again(http.StatusServiceUnavailable, "The password cannot be checked now: pgha logs on this node says why.")
	}
}

// enter begins the session that a link of pgha page stands for.
func (s *Server) enter(w http.ResponseWriter, r *http.Request) {
	who, err := s.access.RedeemPageLink(r.URL.Query().Get("key"))
	if err == nil {
		_, err = s.begin(w, who)
	}
	if err != nil {
		s.fail(w, http.StatusForbidden, "This link was used, or is too old: pgha page on a data node makes a new one.")
		return
	}
	http.Redirect(w, r, "/", http.StatusSeeOther)
}

func (s *Server) logout(w http.ResponseWriter, r *http.Request, _ visitor) {
	http.SetCookie(w, &http.Cookie{Name: api.SessionCookie, Path: "/", MaxAge: -1, Secure: true, HttpOnly: true, SameSite: http.SameSiteLaxMode})
	http.Redirect(w, r, pagePrefix+"login", http.StatusSeeOther)
}
