package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/textfile"
	"pgha/internal/daemon/notify"
)

func addNotifyTarget(c *cli.Context) error {
	t, err := readNotifyTarget(c)
	if err != nil {
		return err
	}
	if err := notify.Validate(t); err != nil {
		return err
	}
	req := api.NotifyAddRequest{Target: t, NoTest: c.Bool("no-test")}
	return performAndPrint(c, api.OpNotifyAdd, req, func(w io.Writer, added api.NotifyName) {
		fmt.Fprintf(w, "The target %s was added. To test it from every data node:\n  pgha notify test\n", added.Name)
	})
}

// readNotifyTarget returns the target that the command line describes. On a terminal, it asks for what is missing.
func readNotifyTarget(c *cli.Context) (t api.NotifyTarget, err error) {
	canAsk := isTerminal(os.Stdin)
	if c.NArg() > 1 || c.NArg() == 0 && !canAsk {
		return t, errors.New("notify add needs one KIND, and reads the URL from --url-file: see pgha notify add --help")
	}
	t = api.NotifyTarget{Name: c.String("name"), Kind: c.Args().First()}
	if err := completeKindAndName(c.Context, &t, canAsk); err != nil {
		return t, err
	}
	isMail := t.Kind == api.NotifyMail
	if isMail && canAsk || slices.ContainsFunc([]string{"smtp", "tls", "from", "to", "user", "password-file"}, c.IsSet) {
		t.Mail, err = readMailTarget(c, isMail && canAsk)
		if err != nil {
			return t, err
		}
	}
	for _, file := range []struct {
		flag, label string
		value       *string
		isNeeded    bool
	}{
		{"url-file", "URL of the " + t.Kind + " target", &t.URL, canAsk && t.Mail == nil},
		{"proxy-file", "URL of the proxy", &t.Proxy, false},
		{"header-file", "HTTP header", &t.Header, false},
	} {
		text, err := readTargetFile(c, file.flag, file.label, file.isNeeded)
		if err != nil {
			return t, err
		}
		*file.value = strings.TrimSpace(text)
	}
	t.CA, err = readTargetFile(c, "ca-file", "", false)
	return t, err
}

// completeKindAndName comes first, so that no secret is typed for a target that would be refused.
func completeKindAndName(ctx context.Context, t *api.NotifyTarget, canAsk bool) error {
	var existing []api.NotifyDelivery
	if canAsk {
		var err error
		existing, err = localClient().NotifyTargets(ctx)
		if err != nil {
			return err
		}
		if err := askForMissing(ctx, valueQuestion{"Kind (" + api.OrList(notify.Kinds) + ")", &t.Kind}); err != nil {
			return err
		}
	}
	t.Kind = strings.ToLower(t.Kind)
	if t.Kind == "email" || t.Kind == "e-mail" {
		t.Kind = api.NotifyMail
	}
	t.Name = cmp.Or(t.Name, t.Kind)
	if slices.ContainsFunc(existing, func(d api.NotifyDelivery) bool { return d.Name == t.Name }) {
		return fmt.Errorf("the target %s exists: choose another --name, or run pgha notify remove %[1]s", t.Name)
	}
	return notify.ValidateKindAndName(*t)
}

func readMailTarget(c *cli.Context, canAsk bool) (*api.MailTarget, error) {
	m := &api.MailTarget{Server: c.String("smtp"), TLS: c.String("tls"), From: c.String("from"), To: c.StringSlice("to"),
		User: c.String("user")}
	if canAsk {
		var recipients string
		questions := []valueQuestion{{"SMTP server, such as smtp.example.com:587", &m.Server}, {"Sender's address", &m.From}}
		if len(m.To) == 0 {
			questions = append(questions, valueQuestion{"Recipients, separated by commas", &recipients})
		}
		if m.Server == "" { // with --smtp, a missing --user means a relay without a login
			questions = append(questions, valueQuestion{"User (empty for no login)", &m.User})
		}
		if err := askForMissing(c.Context, questions...); err != nil {
			return nil, err
		}
		m.To = append(m.To, strings.Fields(strings.ReplaceAll(recipients, ",", " "))...)
	}
	password, err := readTargetFile(c, "password-file", "Password", canAsk && m.User != "")
	m.Password = passwordFromFile(os.Stderr, password)
	return m, err
}

// readTargetFile returns the text of the file that a flag names, which is "-" by default if isNeeded is set. A text without a label has
// several lines. Errors omit the file's name, which may be the secret itself.
func readTargetFile(c *cli.Context, flag, label string, isNeeded bool) (text string, err error) {
	path := "-"
	if c.IsSet(flag) {
		path = c.String(flag)
	} else if !isNeeded {
		return "", nil
	}
	if label == "" {
		text, err = textfile.Read(path)
	} else {
		text, err = readSecretFile(c.Context, path, label)
	}
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return "", fmt.Errorf("cannot read the file of --%s (%w): give a file name, or - for standard input", flag, e.Err)
	}
	switch text = strings.TrimRight(text, "\n"); {
	case err != nil || text != "":
		return text, err
	case isTypedInput(path):
		return "", fmt.Errorf("the answer is empty (%w)", errDeclined)
	}
	return "", fmt.Errorf("the file of --%s is empty: write the value into it", flag)
}
