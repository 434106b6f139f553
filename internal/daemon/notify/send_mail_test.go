package notify

import (
	"net"
	"net/textproto"
	"strings"
	"testing"

	"pgha/api"
)

// serveSMTP serves one session, refuses the mailbox "deleted", and returns the recipients of the accepted messages.
func serveSMTP(listener net.Listener) (delivered string) {
	raw, err := listener.Accept()
	if err != nil {
		return err.Error()
	}
	defer raw.Close()
	conn := textproto.NewConn(raw)
	for reply, recipients := "220 ready", ""; conn.PrintfLine("%s", reply) == nil; {
		line, err := conn.ReadLine()
		switch reply = "250 ok"; {
		case err != nil, line == "QUIT":
			return delivered
		case strings.HasSuffix(strings.Fields(line)[0], "LO") && !strings.Contains(line, "."):
			reply = "504 need a fully qualified name"
		case strings.HasPrefix(line, "MAIL FROM:<stranger@"):
			reply = "553 not your address"
		case strings.HasPrefix(line, "MAIL"):
			recipients = ""
		case strings.HasPrefix(line, "RCPT TO:<deleted@"):
			reply = "550 no such mailbox"
		case strings.HasPrefix(line, "RCPT"):
			recipients += strings.TrimPrefix(line, "RCPT TO:")
		case line == "DATA":
			_ = conn.PrintfLine("354 continue")
			_, _ = conn.ReadDotBytes()
			delivered += recipients
		}
	}
	return delivered
}

func TestMailWithRefusedRecipient(t *testing.T) {
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	delivered := make(chan string, 1)
	go func() { delivered <- serveSMTP(listener) }()
	message := api.Notification{ID: "1", At: tuesday}
	result := send(t.Context(), api.NotifyTarget{Mail: &api.MailTarget{
		Server: listener.Addr().String(), TLS: tlsNone, From: "db@example.com",
		To: []string{"a@example.com", "deleted@example.com", "b@example.com"},
	}}, message)
	_ = listener.Close()
	if got := <-delivered; got != "<a@example.com><b@example.com>" {
		t.Errorf("delivered to %q, want each valid recipient once", got)
	}
	var q queue
	q.add(tuesday, message)
	if q.finish(message.ID, result, tuesday); len(q.Messages) > 0 || q.Error == "" {
		t.Errorf("the queue is %+v, want an error and no retry", q)
	}
}

func TestMailErrorNamesTheCommand(t *testing.T) {
	for want, target := range map[string]api.MailTarget{
		"refused MAIL FROM with code 553": {TLS: tlsNone, From: "stranger@example.com", To: []string{"a@example.com"}},
		"refused RCPT TO with code 550":   {TLS: tlsNone, From: "db@example.com", To: []string{"deleted@example.com"}},
		"does not offer STARTTLS":         {From: "db@example.com", To: []string{"a@example.com"}},
	} {
		listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		go serveSMTP(listener)
		target.Server = listener.Addr().String()
		if got := send(t.Context(), api.NotifyTarget{Mail: &target}, api.Notification{At: tuesday}).failure; !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		_ = listener.Close()
	}
}
