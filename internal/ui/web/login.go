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

// Access authenticates users of the web UI. The daemon's API server implements it.
type Access interface {
	// Authenticate identifies the caller by the request's cluster certificate or password.
	Authenticate(r *http.Request) (api.Caller, error)
	CheckPassword(ctx context.Context, addr netip.Addr, user, password string) (api.Caller, error)
	// RedeemPageLink consumes a single-use login link and returns its user.
	RedeemPageLink(key string) (api.Caller, error)
	// SignSession returns a session token that all data nodes accept.
	SignSession(c api.Caller, life time.Duration) (string, error)
	VerifySession(token string) (api.Caller, error)
}

// sessionTTL is a little longer than a work shift.
const sessionTTL = 12 * time.Hour

// visitor is an authenticated user.
type visitor struct {
	api.Caller
	session string
}

// csrfToken returns the session-specific token that every POST must carry.
func (v visitor) csrfToken() string {
	m := hmac.New(sha256.New, []byte(v.session))
	m.Write([]byte("pgha page"))
	return hex.EncodeToString(m.Sum(nil))
}

var errNotLoggedIn = errors.New("not logged in")

func (s *Server) visitorFromCookie(r *http.Request) (visitor, error) {
	c, err := r.Cookie(api.SessionCookie)
	if err != nil {
		return visitor{}, errNotLoggedIn
	}
	caller, err := s.access.VerifySession(c.Value)
	return visitor{caller, c.Value}, err
}

type visitorHandler func(w http.ResponseWriter, r *http.Request, v visitor)

// requireLogin admits requests with a session. A request with a valid certificate or password gets a new session.
func (s *Server) requireLogin(next visitorHandler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		v, err := s.visitorFromCookie(r)
		if err != nil {
			v.Caller, err = s.access.Authenticate(r)
			if err == nil {
				v.session, err = s.startSession(w, v.Caller)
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

// startSession sets the session cookie and returns its token.
func (s *Server) startSession(w http.ResponseWriter, c api.Caller) (string, error) {
	token, err := s.access.SignSession(c, sessionTTL)
	if err != nil {
		return "", err
	}
	http.SetCookie(w, &http.Cookie{Name: api.SessionCookie, Value: token, Path: "/", MaxAge: int(sessionTTL.Seconds()),
		Secure: true, HttpOnly: true, SameSite: http.SameSiteLaxMode})
	return token, nil
}

// requireCSRFToken admits only forms posted from this session's own page.
func (s *Server) requireCSRFToken(next visitorHandler) visitorHandler {
	return func(w http.ResponseWriter, r *http.Request, v visitor) {
		err := r.ParseForm()
		switch {
		case isBodyTooLarge(err):
			s.renderError(w, http.StatusRequestEntityTooLarge, "The request is too long. Nothing was done.")
		case err != nil:
			s.renderError(w, http.StatusBadRequest, "The form cannot be read. Nothing was done.")
		case s.crossOrigin.Check(r) != nil || !hmac.Equal([]byte(r.PostForm.Get("token")), []byte(v.csrfToken())):
			s.renderError(w, http.StatusForbidden, "The form came from another site or from an earlier login. Nothing was done: "+
				"reload the page.")
		default:
			next(w, r, v)
		}
	}
}

// requireMemberOrigin lets other members' pages fetch this node's view, with the read-only token that every page holds.
func (s *Server) requireMemberOrigin(next visitorHandler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		caller, err := s.access.VerifySession(r.PostFormValue("pass"))
		if err != nil {
			s.renderError(w, http.StatusForbidden, "Log in on this node.")
			return
		}
		snap, err := s.cache.get(r.Context()) // the cache may still be empty
		if err != nil {
			s.renderUnavailable(w, r, visitor{Caller: caller}, err)
			return
		}
		origin := r.Header.Get("Origin")
		if !isMemberOrigin(snap.status, origin) {
			s.renderError(w, http.StatusForbidden, "Only the pages of this cluster's members may request this view.")
			return
		}
		w.Header().Set("Access-Control-Allow-Origin", origin)
		w.Header().Set("Vary", "Origin")
		next(w, r, visitor{Caller: caller})
	}
}

// isMemberOrigin reports whether origin matches a member's address or host name. The token is the real protection; this check
// only keeps other sites from trying.
func isMemberOrigin(s api.Status, origin string) bool {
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

func (s *Server) handleLoginForm(w http.ResponseWriter, r *http.Request) {
	s.render(w, http.StatusOK, "login",
		page{Title: "Log in", Health: "unknown", Body: loginPage{User: cluster.AdminUser, To: safeRedirect(r.URL.Query().Get("to"))}})
}

// safeRedirect returns the target after a login, which is always a page of this node.
func safeRedirect(to string) string {
	if !strings.HasPrefix(to, pagePrefix) || strings.ContainsAny(to, "\\?#") || strings.Contains(to, "//") {
		return "/"
	}
	return to
}

func (s *Server) handleLogin(w http.ResponseWriter, r *http.Request) {
	showError := func(status int, text string) {
		s.render(w, status, "login", page{Title: "Log in", Health: "unknown",
			Body: loginPage{User: r.PostForm.Get("user"), To: safeRedirect(r.PostForm.Get("to")), Error: text}})
	}
	if err := r.ParseForm(); err != nil || s.crossOrigin.Check(r) != nil {
		showError(http.StatusBadRequest, "The login form cannot be read. Try again.")
		return
	}
	remote, _ := netip.ParseAddrPort(r.RemoteAddr) // unparsable addresses share a rate limit
	caller, err := s.access.CheckPassword(r.Context(), remote.Addr().Unmap(), r.PostForm.Get("user"), r.PostForm.Get("password"))
	if err == nil {
		_, err = s.startSession(w, caller)
	}
	var refusal *cluster.Error
	switch {
	case err == nil:
		http.Redirect(w, r, safeRedirect(r.PostForm.Get("to")), http.StatusSeeOther)
	case errors.As(err, &refusal):
		showError(refusal.Code.HTTPStatus(), formatSentence(refusal.Message))
	default:
		s.log.Warn("cannot check a password", "err", err)
		showError(http.StatusServiceUnavailable, "The password cannot be checked now: pgha logs on this node shows why.")
	}
}

// handleLoginLink starts a session from a link made by pgha page.
func (s *Server) handleLoginLink(w http.ResponseWriter, r *http.Request) {
	caller, err := s.access.RedeemPageLink(r.URL.Query().Get("key"))
	if err == nil {
		_, err = s.startSession(w, caller)
	}
	if err != nil {
		s.renderError(w, http.StatusForbidden, "This link was already used or has expired: pgha page on a data node creates a new one.")
		return
	}
	http.Redirect(w, r, "/", http.StatusSeeOther)
}

func (s *Server) handleLogout(w http.ResponseWriter, r *http.Request, _ visitor) {
	http.SetCookie(w,
		&http.Cookie{Name: api.SessionCookie, Path: "/", MaxAge: -1, Secure: true, HttpOnly: true, SameSite: http.SameSiteLaxMode})
	http.Redirect(w, r, pagePrefix+"login", http.StatusSeeOther)
}
