package notify

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/mail"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"pgha/api"
	"pgha/internal/model/cluster"
)

const (
	maxTargets    = 10
	maxRecipients = 20
	maxURL        = 4096
	maxMailField  = 512
	maxCA         = 16 << 10

	tlsStart    = "starttls"
	tlsImplicit = "implicit"
	tlsNone     = "none"
)

// Kinds lists the kinds of targets.
var Kinds = []string{api.NotifyTeams, api.NotifySlack, api.NotifyNtfy, api.NotifyWebhook, api.NotifyMail, api.NotifyPing}

var (
	headerPattern         = regexp.MustCompile(`^[\w-]+: *[!-~][ -~]*$`)
	reservedHeaderPattern = regexp.MustCompile(`(?i)^(host|connection|transfer-encoding|content-[\w-]+):`)
)

var errBadName = errors.New("the name of a target must be 1 to 31 characters from a-z, 0-9 and _, beginning with a letter")

// ValidateKindAndName is the part of [Validate] that a command can run before it asks for the rest.
func ValidateKindAndName(t api.NotifyTarget) error {
	if !slices.Contains(Kinds, t.Kind) {
		return errors.New("the kind of a target must be " + api.OrList(Kinds))
	}
	if cluster.ValidateName("name", t.Name) != nil {
		return errBadName
	}
	return nil
}

// Validate checks a target. Its errors quote no input, because a secret may have been given in the wrong place.
func Validate(t api.NotifyTarget) error {
	if err := ValidateKindAndName(t); err != nil {
		return err
	}
	switch {
	case len(t.CA) > maxCA || t.CA != "" && !x509.NewCertPool().AppendCertsFromPEM([]byte(t.CA)):
		return fmt.Errorf("--ca-file must hold PEM certificates of at most %d kB", maxCA>>10)
	case t.Kind == api.NotifyMail && (t.Mail == nil || t.URL != "" || t.Proxy != "" || t.Header != ""):
		return errors.New("a mail target needs --smtp, --from and --to, and takes no URL, proxy or header")
	case t.Kind == api.NotifyMail:
		return validateMail(*t.Mail)
	case t.Mail != nil:
		return errors.New("--smtp, --tls, --from, --to, --user and --password-file apply only to a mail target")
	case t.URL == "":
		return errors.New("the target needs a URL: give it with --url-file FILE, or --url-file - for standard input")
	case !isURL(t.URL, "http", "https"):
		return fmt.Errorf("the target's URL is not valid: give one line such as https://HOST/PATH, of at most %d bytes, "+
			"without quotes, and percent-encode the special characters of a password", maxURL)
	case t.Header != "" && (len(t.Header) > maxURL || !headerPattern.MatchString(t.Header) || reservedHeaderPattern.MatchString(t.Header)):
		return fmt.Errorf("--header-file must hold one line such as Authorization: Bearer TOKEN, of at most %d ASCII characters, "+
			"for a header other than Host and Content-*", maxURL)
	case t.Proxy != "" && !isURL(t.Proxy, "http", "https", "socks5", "socks5h"):
		return errors.New("the proxy's URL is not valid: give one line such as http://HOST:3128")
	}
	return nil
}

func isURL(text string, schemes ...string) bool {
	u, err := url.Parse(text)
	return err == nil && len(text) <= maxURL && slices.Contains(schemes, u.Scheme) && u.Hostname() != "" &&
		!strings.ContainsFunc(text, unicode.IsSpace)
}

// splitServer returns the port 0 if server is not HOST:PORT.
func splitServer(server string) (host string, port int) {
	host, text, _ := net.SplitHostPort(server)
	number, err := strconv.ParseUint(text, 10, 16)
	if err != nil || host == "" || strings.ContainsAny(host, "/@ ") {
		return "", 0
	}
	return host, int(number)
}

func validateMail(m api.MailTarget) error {
	addresses := append([]string{m.From}, m.To...)
	isBadField := func(s string) bool { return len(s) > maxMailField || strings.ContainsFunc(s, unicode.IsControl) }
	isBadAddress := func(s string) bool { _, err := mail.ParseAddress(s); return err != nil || isBadField(s) }
	switch _, port := splitServer(m.Server); {
	case port == 0:
		return errors.New("--smtp must be HOST:PORT, such as smtp.example.com:587")
	case !slices.Contains([]string{"", tlsStart, tlsImplicit, tlsNone}, m.TLS):
		return errors.New("--tls must be starttls, implicit or none")
	case len(m.To) == 0 || len(m.To) > maxRecipients || slices.ContainsFunc(addresses, isBadAddress):
		return fmt.Errorf("--from needs one e-mail address, and --to needs 1 to %d, such as ops@example.com", maxRecipients)
	case slices.ContainsFunc([]string{m.Server, m.User, m.Password}, isBadField):
		return fmt.Errorf("the SMTP server, user and password must each be one line of at most %d bytes", maxMailField)
	case (m.User == "") != (m.Password == ""):
		return errors.New("give both --user and --password-file, or neither")
	case m.User != "" && m.TLS == tlsNone:
		return errors.New("--tls none would send the password unencrypted: use starttls or implicit")
	}
	return nil
}
