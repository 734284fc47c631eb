package app

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/disk"
)

// usesSecretFile reports whether the silo's secret is kept in its data directory, because neither a secret nor TLS is configured.
// Without a secret, every user account on the machine would be an administrator. This applies only to a single silo: readSettings
// refuses a Join without certificates or a secret.
func (s *settings) usesSecretFile() bool { return s.Silo.Secret == "" && s.Silo.TLS.IsZero() }

func (s *settings) secretFile() string { return filepath.Join(s.Silo.DataDir, "secret") }

// readSecret reads the secret from its file.
func (s *settings) readSecret() error {
	text, err := os.ReadFile(s.secretFile())
	s.Silo.Secret = strings.TrimRight(string(text), "\r\n") // as siloctl does
	return err
}

// readOrCreateSecret is like readSecret, but generates the secret and writes the file if there is none. No stored data depends on
// the secret, so a secret that is lost in a power failure is simply generated again.
func (s *settings) readOrCreateSecret() error {
	if err := s.readSecret(); s.Silo.Secret != "" || err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := disk.MakeDir(disk.OS, s.Silo.DataDir); err != nil {
		return err
	}

	s.Silo.Secret = rand.Text()
	return os.WriteFile(s.secretFile(), []byte(s.Silo.Secret+"\n"), 0o600)
}
