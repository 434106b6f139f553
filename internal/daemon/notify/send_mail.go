package notify

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/textproto"

	"github.com/wneessen/go-mail"

	"pgha/api"
)

const (
	implicitTLSPort = 465
	// partlyDelivered is the only failure that is not retried: the other recipients would get the message again.
	partlyDelivered = "the SMTP server refused some of the recipients: check each address of --to"
)

// newMailClient returns a client whose connection closes when ctx ends. The library leaves it open after a failed login.
func newMailClient(ctx context.Context, t api.MailTarget, config *tls.Config) (*mail.Client, error) {
	host, port := splitServer(t.Server)
	config.ServerName = host
	implicit := t.TLS == tlsImplicit || t.TLS == "" && port == implicitTLSPort
	dial := func(dialCtx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(dialCtx, network, addr)
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, func() { _ = conn.Close() })
		if implicit {
			return tls.Client(conn, config), nil
		}
		return conn, nil
	}
	options := []mail.Option{mail.WithPort(port), mail.WithTLSConfig(config), mail.WithDialContextFunc(dial), mail.WithoutRset()}
	if implicit || t.TLS == tlsNone {
		options = append(options, mail.WithTLSPolicy(mail.NoTLS)) // no STARTTLS, which is otherwise mandatory
	}
	if t.User != "" {
		options = append(options, mail.WithUsername(t.User), mail.WithPassword(t.Password),
			mail.WithOpportunisticSMTPAuth(mail.SMTPAuthPlain, mail.SMTPAuthLogin, mail.SMTPAuthSCRAMSHA256, mail.SMTPAuthCramMD5))
	}
	return mail.NewClient(host, options...)
}

func sendMail(ctx context.Context, t api.MailTarget, config *tls.Config, m api.Notification) outcome {
	msg := mail.NewMsg(mail.WithNoDefaultUserAgent())
	msg.Subject(m.Title)
	msg.SetDateWithValue(m.At)
	msg.SetGenHeader("Auto-Submitted", "auto-generated")
	msg.SetBodyString(mail.TypeTextPlain, m.Text)
	client, err := newMailClient(ctx, t, config)
	if errors.Join(err, msg.From(t.From), msg.To(t.To...)) != nil {
		return outcome{"the e-mail cannot be built: check --smtp, --from and --to", true}
	}
	err = client.DialWithContext(ctx)
	if reply, ok := errors.AsType[*textproto.Error](err); ok {
		return outcome{failure: fmt.Sprintf("the SMTP server refused the session with code %d: check the user and password", reply.Code)}
	}
	if err != nil {
		return outcome{failure: describe(errors.Join(ctx.Err(), err),
			"the SMTP server does not offer the required encryption or login: check the port, --tls and --user")}
	}
	defer func() { _ = client.Close() }() // the server has accepted or refused the message by then
	if err = client.Send(msg); err == nil {
		return outcome{}
	}
	// The library sends to no recipient if the server refuses one, such as a deleted mailbox.
	if reply, ok := errors.AsType[*mail.SendError](err); ok && reply.Reason == mail.ErrSMTPRcptTo && len(t.To) > 1 {
		if accepted := sendToEach(client, msg, t.To); accepted == len(t.To) {
			return outcome{}
		} else if accepted > 0 {
			return outcome{failure: partlyDelivered}
		}
	}
	if reply, ok := errors.AsType[*mail.SendError](err); ok && reply.ErrorCode() != 0 {
		return outcome{
			fmt.Sprintf("the SMTP server refused the e-mail with code %d: check --from, --to and --user", reply.ErrorCode()), !reply.IsTemp(),
		}
	}
	return outcome{describe(errors.Join(ctx.Err(), err), "the SMTP server did not confirm the e-mail: check its log"), true}
}

func sendToEach(client *mail.Client, msg *mail.Msg, recipients []string) (accepted int) {
	for _, to := range recipients {
		if msg.To(to) == nil && client.Send(msg) == nil {
			accepted++
		}
	}
	return accepted
}
