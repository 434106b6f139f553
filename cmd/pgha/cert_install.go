package main

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/textfile"
	"pgha/internal/model/pki"
)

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

// readPEMFiles concatenates the files, without the indentation that a copy from a web page or YAML file leaves.
func readPEMFiles(paths []string) (string, error) {
	if len(paths) == 0 {
		return "", errors.New("name the files of the certificate, its chain and its key: pgha cert install fullchain.pem privkey.pem")
	}
	var all strings.Builder
	for _, path := range paths {
		text, err := textfile.Read(path)
		if errors.As(err, new(*fs.PathError)) {
			return "", err
		}
		if !strings.Contains(text, "-----BEGIN ") {
			return "", fmt.Errorf("%s is not a PEM file in UTF-8 or UTF-16: convert PKCS#12 (.pfx) with openssl pkcs12 -nodes -in FILE, "+
				"and DER with openssl x509 -inform der -in FILE or openssl pkey -inform der -in FILE", path)
		}
		for line := range strings.Lines(strings.NewReplacer("-----BEGIN ", "\n-----BEGIN ", "\r", "\n", "\ufeff", "").Replace(text)) {
			all.WriteString(strings.TrimSpace(line) + "\n")
		}
		if all.Len() > pki.MaxServerCertSize {
			return "", fmt.Errorf("the files exceed %d KB: pass only the certificate, its chain and its key", pki.MaxServerCertSize>>10)
		}
	}
	return all.String(), nil
}
