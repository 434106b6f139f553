package notify

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/textproto"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/wneessen/go-mail"
	"github.com/wneessen/go-mail/smtp"

	"pgha/api"
)

const (
	implicitTLSPort = 465
	// mailTimeout bounds a whole session, and sendTimeout each command. Some servers delay the refusal of each recipient by 5 s.
	mailTimeout = 2 * time.Minute
	// partlyDelivered is the only failure that is not retried: the other recipients would get the message again.
	partlyDelivered = "the SMTP server refused some of the recipients at RCPT TO: check each address of --to"
)

// mailSession is one SMTP session. It uses the library's protocol client, because the mail client sends to no recipient if the server
// refuses one, and does not tell which command has failed.
type mailSession struct {
	target  api.MailTarget
	conn    net.Conn
	client  *smtp.Client
	command string // the one in progress
}

// do runs a command with its own time limit.
func (s *mailSession) do(command string, run func() error) error {
	s.command = command
	if err := s.conn.SetDeadline(time.Now().Add(sendTimeout)); err != nil {
		return err
	}
	return run()
}

// greetingName returns the host's name if it is fully qualified, and otherwise the address literal of RFC 5321.
func greetingName(hostname string, local netip.Addr) string {
	switch {
	case strings.Contains(strings.Trim(hostname, "."), ".") && !strings.HasSuffix(hostname, ".localdomain"):
		return strings.Trim(hostname, ".")
	case local.Unmap().Is4():
		return "[" + local.Unmap().String() + "]"
	}
	return "[IPv6:" + local.WithZone("").String() + "]"
}

var errNotOffered = errors.New("the server does not offer the extension")

// open greets the server, starts TLS and logs in.
func (s *mailSession) open(config *tls.Config) error {
	host, port := splitServer(s.target.Server)
	config.ServerName = host
	hostname, _ := os.Hostname() // without it, the address serves
	local, _ := netip.ParseAddrPort(s.conn.LocalAddr().String())
	implicit := s.target.TLS == tlsImplicit || s.target.TLS == "" && port == implicitTLSPort
	if implicit {
		s.conn = tls.Client(s.conn, config)
	}
	err := s.do("the connection", func() (err error) {
		s.client, err = smtp.NewClient(s.conn, host)
		return err
	})
	if err == nil {
		err = s.do("EHLO", func() error { return s.client.Hello(greetingName(hostname, local.Addr())) })
	}
	if err == nil && !implicit && s.target.TLS != tlsNone {
		err = s.do("STARTTLS", func() error {
			if offered, _ := s.client.Extension("STARTTLS"); !offered {
				return errNotOffered
			}
			return s.client.StartTLS(config)
		})
	}
	if err != nil || s.target.User == "" {
		return err
	}
	return s.do("AUTH", func() error { return s.logIn(host) })
}

func (s *mailSession) logIn(host string) error {
	_, list := s.client.Extension("AUTH")
	offered := strings.Fields(strings.ToUpper(list))
	user, password := s.target.User, s.target.Password
	switch {
	case slices.Contains(offered, "PLAIN"):
		return s.client.Auth(smtp.PlainAuth("", user, password, host, false))
	case slices.Contains(offered, "LOGIN"):
		return s.client.Auth(smtp.LoginAuth(user, password, host, false))
	case slices.Contains(offered, "SCRAM-SHA-256"):
		return s.client.Auth(smtp.ScramSHA256Auth(user, password))
	case slices.Contains(offered, "CRAM-MD5"):
		return s.client.Auth(smtp.CRAMMD5Auth(user, password))
	}
	return errNotOffered
}

// deliver sends the message once, to the recipients that the server accepts. It fails if the server accepts none.
func (s *mailSession) deliver(msg *mail.Msg) (refused int, err error) {
	from, _ := msg.GetSender(false) // both were set successfully
	recipients, _ := msg.GetRecipients()
	if err := s.do("MAIL FROM", func() error { return s.client.Mail(from) }); err != nil {
		return 0, err
	}
	for _, to := range recipients {
		err := s.do("RCPT TO", func() error { return s.client.Rcpt(to) })
		if errors.As(err, new(*textproto.Error)) && refused < len(recipients)-1 {
			refused++
		} else if err != nil {
			return refused, err
		}
	}
	return refused, s.do("DATA", func() error {
		w, err := s.client.Data()
		if err != nil {
			return err
		}
		if _, err := msg.WriteTo(w); err != nil {
			return err
		}
		if err := s.conn.SetDeadline(time.Now().Add(3 * sendTimeout)); err != nil { // the server may scan the message first
			return err
		}
		return w.Close()
	})
}

// refusalRemedies has the advice for a refusal of each command.
var refusalRemedies = map[string]string{
	"the connection": "check whether the server admits this host, or try later",
	"EHLO":           "give this host a fully qualified name that the server accepts",
	"STARTTLS":       "check the port and --tls",
	"AUTH":           "check the user and password",
	"MAIL FROM":      "check --from, and whether the server requires --user",
	"RCPT TO":        "check --to, and whether the server relays for this host or requires --user",
	"DATA":           "check the server's log and its filters",
}

// explain describes a failure of the command in progress. It repeats only the server's numeric codes.
func (s *mailSession) explain(err error) outcome {
	isAboutMessage := s.command == "MAIL FROM" || s.command == "RCPT TO" || s.command == "DATA"
	reply, refused := errors.AsType[*textproto.Error](err)
	switch {
	case refused && s.command == "AUTH" && strings.HasPrefix(reply.Msg, "5.7.139"):
		return outcome{failure: "the SMTP server refused AUTH with code 535 5.7.139: Microsoft 365 has turned off logins by password; " +
			"use a relay connector without --user, or another target", loginRejected: true}
	case refused:
		return outcome{
			failure:       fmt.Sprintf("the SMTP server refused %s with code %d: %s", s.command, reply.Code, refusalRemedies[s.command]),
			limited:       isAboutMessage && reply.Code >= 500,
			loginRejected: s.command == "AUTH" && reply.Code >= 500,
		}
	case errors.Is(err, errNotOffered):
		return outcome{failure: "the SMTP server does not offer " + s.command + " as required: check the port, --tls and --user"}
	}
	return outcome{failure: describe(err, "the SMTP session ended during "+s.command+": check the port, --tls and the server's log"),
		limited: s.command == "DATA"}
}

func sendMail(ctx context.Context, t api.MailTarget, config *tls.Config, m api.Notification) outcome {
	ctx, cancel := context.WithTimeout(ctx, mailTimeout)
	defer cancel()
	msg := mail.NewMsg(mail.WithNoDefaultUserAgent())
	msg.Subject(m.Title)
	msg.SetDateWithValue(m.At)
	msg.SetGenHeader("Auto-Submitted", "auto-generated")
	msg.SetBodyString(mail.TypeTextPlain, m.Text)
	if errors.Join(msg.From(t.From), msg.To(t.To...)) != nil {
		return outcome{failure: "the e-mail cannot be built: check --from and --to", limited: true}
	}
	conn, err := (&net.Dialer{Timeout: sendTimeout}).DialContext(ctx, "tcp", t.Server)
	if err != nil {
		return outcome{failure: describe(err, "the SMTP server cannot be reached: check --smtp")}
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	s := &mailSession{target: t, conn: conn}
	if err := s.open(config); err != nil {
		return s.explain(errors.Join(ctx.Err(), err))
	}
	refused, err := s.deliver(msg)
	if err != nil {
		return s.explain(errors.Join(ctx.Err(), err))
	}
	_ = s.do("QUIT", s.client.Quit) // the server has accepted the message
	if refused > 0 {
		return outcome{failure: partlyDelivered}
	}
	return outcome{doubt: "the SMTP server accepted the e-mail, but a later server or a spam filter may not: look at the mailboxes"}
}
