package doctor

import (
	"context"
	"errors"
	"regexp"

	"pgha/internal/base/remedy"
	"pgha/internal/base/run"
)

const opensslConfig = "/etc/ssl/openssl.cnf"

// cryptoSymptom matches the output of a program whose OpenSSL does not work.
var cryptoSymptom = regexp.MustCompile(`(?i)ssl|hash|digest|random|crypt|cipher`)

// checkOpenSSL returns an error if OpenSSL works only without the host's configuration. pgha does not simply ignore that file, because
// it may be the company's policy.
func checkOpenSSL(ctx context.Context, symptoms string) error {
	if !cryptoSymptom.MatchString(symptoms) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	works := func(env ...string) bool {
		const script = "import ssl; ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT); ssl.RAND_bytes(1)"
		_, err := run.Capture(run.Isolated(ctx, nil, env, systemPython, "-IS", "-c", script))
		return err == nil
	}
	if works() || !works("OPENSSL_CONF=/dev/null") {
		return nil
	}
	cause := errors.New(opensslConfig + " keeps OpenSSL from working; correct it, or continue with OpenSSL's defaults")
	return remedy.With(cause, "mv --backup=numbered -T "+opensslConfig+" "+opensslConfig+".disabled")
}
