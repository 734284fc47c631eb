// Package certtest, which is internal, creates certificates for tests, with its own certificate authority and with names that
// mean nothing elsewhere.
// It is an engine, and not for applications: see docs/stability.md.
package certtest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"os"
	"path/filepath"
	"time"
)

// Authority signs certificates and keeps them as files in a directory.
type Authority struct {
	// File is the authority's own certificate, in PEM.
	File string
	// Validity is the validity period of the certificates that the authority issues from now on.
	Validity Validity

	dir  string
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// Validity is the period in which a certificate is valid. The zero value is from an hour before its issue to a day after.
type Validity struct{ From, To time.Time }

// New creates an authority that keeps its files in dir.
func New(dir string) (*Authority, error) { return NewValid(dir, Validity{}) }

// NewValid is New for an authority that is valid in the given period, as are the certificates that it issues.
func NewValid(dir string, validity Validity) (*Authority, error) {
	a := &Authority{File: filepath.Join(dir, "ca.pem"), Validity: validity, dir: dir}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "tests"}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	var err error
	a.cert, a.key, err = a.sign(template, "ca", nil, nil)

	return a, err
}

// Issue writes a certificate with the given common name and DNS names to name.pem, and its key to name.key. Existing files are
// replaced.
func (a *Authority) Issue(name string, dns ...string) (cert, key string, err error) {
	_, _, err = a.sign(&x509.Certificate{Subject: pkix.Name{CommonName: name}, DNSNames: dns}, name, a.cert, a.key)
	return filepath.Join(a.dir, name+".pem"), filepath.Join(a.dir, name+".key"), err
}

func (a *Authority) sign(template *x509.Certificate, file string, parent *x509.Certificate,
	signer *ecdsa.PrivateKey) (*x509.Certificate, *ecdsa.PrivateKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}

	if parent == nil {
		parent = template
		signer = key
	}

	template.SerialNumber, err = rand.Int(rand.Reader, big.NewInt(1<<62))
	if err != nil {
		return nil, nil, err
	}

	template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(24*time.Hour)
	if a.Validity != (Validity{}) {
		template.NotBefore, template.NotAfter = a.Validity.From, a.Validity.To
	}

	der, err := x509.CreateCertificate(rand.Reader, template, parent, &key.PublicKey, signer)
	if err != nil {
		return nil, nil, err
	}

	encoded, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		return nil, nil, err
	}

	for suffix, block := range map[string]*pem.Block{
		".key": {Type: "EC PRIVATE KEY", Bytes: encoded}, ".pem": {Type: "CERTIFICATE", Bytes: der},
	} {
		if err := os.WriteFile(filepath.Join(a.dir, file+suffix), pem.EncodeToMemory(block), 0o600); err != nil {
			return nil, nil, err
		}
	}

	cert, err := x509.ParseCertificate(der)
	return cert, key, err
}
