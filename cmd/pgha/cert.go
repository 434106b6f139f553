package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/textfile"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
)

func certCommand() *cli.Command {
	return &cli.Command{
		Name: "cert", Usage: "manage node, server and client certificates, print the CA",
		Subcommands: []*cli.Command{
			{Name: "list", Usage: "list the certificates of all nodes", Flags: []cli.Flag{jsonFlag},
				Action: queryAction((*api.Local).Certificates, printCerts)},
			{
				Name: "renew", Usage: "renew this node's certificates now, or NODE's, or all; nothing is restarted", ArgsUsage: "[NODE...]",
				Flags: append([]cli.Flag{&cli.BoolFlag{Name: "all", Usage: "renew the certificates of all nodes, one node at a time"}},
					timeoutFlag, jsonFlag, dryRunFlag), Action: renewCerts,
			},
			{Name: "ca", Usage: "print the CA certificate that clients need (sslrootcert)", Action: func(c *cli.Context) error {
				pem, note, err := api.AllCACerts(config.DefaultPaths())
				if err != nil {
					return err
				}
				if note != "" {
					say(os.Stderr, "%s", note)
				}
				_, err = c.App.Writer.Write(pem)
				return err
			}},
			certIssueCommand(), certInstallCommand(), certRemoveCommand(),
		},
	}
}

func printCerts(w io.Writer, nodes []api.CertsReport) error {
	t := newTable(w)
	fmt.Fprintln(t, "NODE\tCERTIFICATE\tISSUED BY\tEXPIRES\tDAYS LEFT\tAUTO-RENEWAL\tNAMES")
	for _, n := range nodes {
		if !n.Reachable {
			fmt.Fprintf(t, "%s\tdoes not answer\t\t\t\t\t\n", n.Node)
		}
		for _, cert := range n.Certs {
			renewal := "no"
			if !cert.RenewAt.IsZero() {
				renewal = cert.RenewAt.Local().Format(time.DateOnly)
			}
			fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%d\t%s\t%s\n", n.Node, cert.Role, cert.Issuer, cert.NotAfter.Local().Format(time.DateTime),
				int(time.Until(cert.NotAfter).Hours()/24), renewal, strings.Join(cert.Names, " "))
		}
	}
	if err := t.Flush(); err != nil {
		return fmt.Errorf("print: %w", err)
	}
	for _, n := range nodes {
		for i, ca := range n.Trusted {
			role := "signs"
			if i > 0 {
				role = "is trusted"
			}
			fmt.Fprintf(w, "%s: the CA %s %s, until %s\n", n.Node, ca.Fingerprint, role, ca.NotAfter.Local().Format(time.DateOnly))
		}
	}
	return nil
}

func renewCerts(c *cli.Context) error {
	names := c.Args().Slice()
	if c.Bool("all") && len(names) > 0 {
		return errors.New("give either --all or node names, not both")
	}
	if c.Bool("all") || len(names) > 0 {
		return performAndShowStatus(c, api.OpRenewCerts, api.RenewOrder{Nodes: names})
	}
	local := localClient()
	self, err := local.Report(c.Context)
	if err != nil {
		return err
	}
	if self.Role == cluster.RoleData {
		return performAndShowStatus(c, api.OpRenewCerts, api.RenewOrder{Nodes: []string{self.Name}})
	}
	if isDryRun(c) {
		return printDryRun(c,
			api.Plan{Title: "Renew certificates", Steps: []string{self.Name + ": renew all certificates with the same CA."}})
	}
	// Only data nodes run operations, so a witness renews its own certificates directly.
	ctx := c.Context
	if c.IsSet("timeout") {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, c.Duration("timeout"), errors.New("the renewal took longer than --timeout"))
		defer cancel()
	}
	if err := local.RenewCertificates(ctx); err != nil {
		return err
	}
	certs, err := local.Certificates(ctx)
	if err != nil {
		return err
	}
	if c.Bool("json") {
		return outputJSON(c, certs)
	}
	fmt.Fprintln(c.App.Writer, "Renewed the certificates and signalled all components to reload them.")
	return printCerts(c.App.Writer, certs)
}

func certInstallCommand() *cli.Command {
	return &cli.Command{
		Name: "install", Usage: "install or renew your own server certificate, from PEM files with chain and key", ArgsUsage: "FILE...",
		Flags: []cli.Flag{
			&cli.StringSliceFlag{Name: "host", Usage: "use `NAME` in connection strings (default: as before, or the certificate's names)"},
			yesFlag, timeoutFlag, jsonFlag, dryRunFlag,
		},
		Action: func(c *cli.Context) error {
			text, err := readPEMFiles(c.Args().Slice())
			if err != nil {
				return err
			}
			return confirmAndPrint(c, api.OpServerCert, api.ServerCertRequest{PEM: text, Hosts: c.StringSlice("host")}, nil)
		},
	}
}

func certRemoveCommand() *cli.Command {
	return &cli.Command{
		Name: "remove", Usage: "remove your own server certificate; clients need pgha's CA again",
		Flags: []cli.Flag{yesFlag, timeoutFlag, jsonFlag, dryRunFlag},
		Action: func(c *cli.Context) error {
			return confirmAndPrint(c, api.OpServerCert, api.ServerCertRequest{Remove: true}, nil)
		},
	}
}

// readPEMFile reads a file without the indentation that a copy from a web page or YAML file leaves.
func readPEMFile(path string) (string, error) {
	text, err := textfile.Read(path)
	if errors.As(err, new(*fs.PathError)) {
		return "", err
	}
	if !strings.Contains(text, "-----BEGIN ") {
		return "", fmt.Errorf("%s is not a PEM file in UTF-8 or UTF-16: convert PKCS#12 (.pfx) with openssl pkcs12 -nodes -in FILE, "+
			"and DER with openssl x509 -inform der -in FILE or openssl pkey -inform der -in FILE", path)
	}
	var all strings.Builder
	for line := range strings.Lines(strings.NewReplacer("-----BEGIN ", "\n-----BEGIN ", "\r", "\n", "\ufeff", "").Replace(text)) {
		all.WriteString(strings.TrimSpace(line) + "\n")
	}
	return all.String(), nil
}

// readPEMFiles concatenates the files of a server certificate.
func readPEMFiles(paths []string) (string, error) {
	if len(paths) == 0 {
		return "", errors.New("name the files of the certificate, its chain and its key: pgha cert install fullchain.pem privkey.pem")
	}
	var all strings.Builder
	for _, path := range paths {
		text, err := readPEMFile(path)
		if err != nil {
			return "", err
		}
		all.WriteString(text)
		if all.Len() > pki.MaxServerCertSize {
			return "", fmt.Errorf("the files exceed %d KB: pass only the certificate, its chain and its key", pki.MaxServerCertSize>>10)
		}
	}
	return all.String(), nil
}
