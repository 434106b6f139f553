package sqladmin

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
)

const (
	// scramIterations and scramSaltLen (in bytes) match PostgreSQL's defaults.
	scramIterations = 4096
	scramSaltLen    = 16

	minPasswordLen = 8
	maxPasswordLen = 256

	// generatedLength and generatedAlphabet give 62^32 passwords, over 190 bits. They need no quoting in a URL, a shell or a service file.
	generatedLength   = 32
	generatedAlphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"
)

// Verifier returns the SCRAM-SHA-256 verifier of password, with a new salt. The password must be 8 to 256 printable ASCII
// characters, because clients differ in how they encode other characters.
func Verifier(password string) (string, error) {
	if len(password) < minPasswordLen || len(password) > maxPasswordLen {
		return "", fmt.Errorf("the password has %d characters: use %d to %d", len(password), minPasswordLen, maxPasswordLen)
	}
	for _, r := range password {
		if r < ' ' || r > '~' {
			return "", errors.New("the password contains characters that clients encode in different ways: use printable ASCII")
		}
	}
	salt := make([]byte, scramSaltLen)
	if _, err := rand.Read(salt); err != nil {
		return "", fmt.Errorf("generate salt: %w", err)
	}
	return verifierWithSalt(password, salt)
}

// StableVerifier is like [Verifier] for a random password, but always returns the same verifier, which can thus be compared.
func StableVerifier(password string) (string, error) {
	salt := sha256.Sum256([]byte("salt " + password))
	return verifierWithSalt(password, salt[:scramSaltLen])
}

func verifierWithSalt(password string, salt []byte) (string, error) {
	salted, err := pbkdf2.Key(sha256.New, password, salt, scramIterations, sha256.Size)
	if err != nil {
		return "", fmt.Errorf("derive key from the password: %w", err)
	}
	mac := func(text string) []byte {
		h := hmac.New(sha256.New, salted)
		h.Write([]byte(text))
		return h.Sum(nil)
	}
	stored := sha256.Sum256(mac("Client Key"))
	b64 := base64.StdEncoding.EncodeToString
	return fmt.Sprintf("SCRAM-SHA-256$%d:%s$%s:%s", scramIterations, b64(salt), b64(stored[:]), b64(mac("Server Key"))), nil
}

var verifierPattern = regexp.MustCompile(`^SCRAM-SHA-256\$[0-9]{4,9}:[A-Za-z0-9+/=]{8,}\$[A-Za-z0-9+/=]{44}:[A-Za-z0-9+/=]{44}$`)

// checkVerifier rejects a malformed verifier, which PostgreSQL would treat as a cleartext password.
func checkVerifier(s string) error {
	if !verifierPattern.MatchString(s) {
		return errors.New("the value is not a SCRAM-SHA-256 verifier")
	}
	return nil
}

// GeneratePassword returns a new password of 32 letters and digits.
func GeneratePassword() (string, error) {
	// 248 is the largest multiple of the alphabet's size that fits in a byte.
	const limit = 256 - 256%len(generatedAlphabet)
	out := make([]byte, 0, generatedLength)
	for b := make([]byte, generatedLength); ; {
		if _, err := rand.Read(b); err != nil {
			return "", fmt.Errorf("generate password: %w", err)
		}
		for _, v := range b {
			if int(v) < limit {
				out = append(out, generatedAlphabet[int(v)%len(generatedAlphabet)])
			}
			if len(out) == generatedLength {
				return string(out), nil
			}
		}
	}
}
