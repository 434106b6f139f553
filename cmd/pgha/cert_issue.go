package main

import (
	"cmp"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
)

func certIssueCommand() *cli.Command {
	return &cli.Command{
		Name: "issue", Usage: "issue a client certificate for a database user", ArgsUsage: "USER", Action: issueCert,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "out", Usage: "write the files to the new directory `DIR` (default: USER-cert)"},
			&cli.IntFlag{Name: "days", Value: 365, Usage: "let the certificate expire after `N` days, at most 3650"},
			timeoutFlag, jsonFlag, dryRunFlag,
		},
	}
}

func issueCert(c *cli.Context) error {
	if c.NArg() != 1 {
		return errors.New("name one database user: pgha cert issue USER")
	}
	req := api.ClientCertRequest{User: c.Args().First(), Days: c.Int("days")}
	dir := filepath.Clean(cmp.Or(c.String("out"), url.PathEscape(req.User)+"-cert"))
	if _, err := os.Lstat(dir); err == nil {
		return fmt.Errorf("%s exists and may hold a key that is in use: name a new directory with --out", dir)
	}
	plan, err := fetchPlan(c.Context, api.OpIssueClientCert, req)
	if err != nil {
		return err
	}
	if isDryRun(c) {
		return printDryRun(c, plan)
	}
	key, err := rsa.GenerateKey(rand.Reader, pki.ClientKeyBits)
	if err != nil {
		return fmt.Errorf("generate key: %w", err)
	}
	req.PublicKey = x509.MarshalPKCS1PublicKey(&key.PublicKey)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return fmt.Errorf("%w: name another directory with --out", err)
	}
	cert, _, err := perform(c, newProgress(), api.OpIssueClientCert, req)
	if err == nil {
		err = writeClientFiles(dir, cert, key)
	}
	if err != nil {
		_ = os.RemoveAll(dir) // created above; the first error matters
		return err
	}
	result := map[string]any{"user": req.User, "directory": dir, "not_after": cert.NotAfter}
	return outputResult(c, result, `The certificate of user %q is in %s. It expires on %s and is not renewed automatically.
Before that date, pgha status shows a warning.
Copy the files to ~/.postgresql of the application's account, where psql and JDBC find them, or name them:

    psql:  sslmode=verify-full sslrootcert=root.crt sslcert=postgresql.crt sslkey=postgresql.key
    JDBC:  sslmode=verify-full&sslrootcert=root.crt&sslcert=postgresql.crt&sslkey=postgresql.pk8

The login also needs an hba rule with the method cert: see pgha help users.
`, req.User, dir, cert.NotAfter.Local().Format(time.DateOnly))
}

// writeClientFiles uses the default file names of libpq and JDBC.
func writeClientFiles(dir string, cert api.ClientCert, key *rsa.PrivateKey) error {
	roots, _, err := api.AllCACerts(config.DefaultPaths())
	if err != nil {
		return err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return fmt.Errorf("encode key: %w", err)
	}
	for name, data := range map[string][]byte{
		"root.crt":       roots,
		"postgresql.crt": []byte(cert.Certificate),
		"postgresql.key": pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}),
		"postgresql.pk8": der,
	} {
		if err := fsx.WriteFile(filepath.Join(dir, name), data, 0o600, fsx.KeepOwner, fsx.KeepOwner); err != nil {
			return err
		}
	}
	return nil
}
