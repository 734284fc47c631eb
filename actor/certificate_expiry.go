package actor

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"slices"
	"time"
)

// Open connections outlive their certificates. So an expired certificate goes unnoticed until a restart or a Raft election needs
// a new connection. This file finds the certificates whose expiry would have that effect.

// Expiry says when a certificate expires.
type Expiry struct {
	Subject string // its common name, or else its first alternative name
	At      time.Time
	// WarnFrom is when its renewal is overdue. It precedes At by a tenth of the certificate's lifetime, because tools that renew
	// short-lived certificates do so earlier. The margin is at most 30 days, or 90 days for a CA.
	WarnFrom time.Time
}

// Due reports whether the certificate's renewal is overdue.
func (e Expiry) Due() bool { return !e.At.IsZero() && !time.Now().Before(e.WarnFrom) }

// String returns the subject, and when the certificate expires or has expired.
func (e Expiry) String() string {
	verb := "expires"
	if time.Now().After(e.At) {
		verb = "expired"
	}
	return fmt.Sprintf("%q %s at %s", e.Subject, verb, e.At.UTC().Format(time.RFC3339))
}

// Certificates describes the certificates that a node's next connection will use.
type Certificates struct {
	// Own is the node's certificate, or an intermediate one if the renewal of that is due earlier.
	Own Expiry
	// CA is the CA whose renewal is due first, of those in use: the node's own, and those of the peers that have connected since
	// the files last changed. It is zero if none is in use.
	CA Expiry
	// ReloadError is the reason why the files cannot be used after a change. The node then keeps the earlier certificates.
	ReloadError error
}

const (
	certificateWarnPeriod = 30 * 24 * time.Hour
	authorityWarnPeriod   = 90 * 24 * time.Hour // longer, because replacing a CA takes three steps on all nodes
)

// Certificates reads the files of Config.TLS again if they have changed, and describes them. It returns nil without TLS.
func (n *Node) Certificates() *Certificates {
	k := n.guard.certificates
	if k == nil {
		return nil
	}

	k.mu.Lock()
	defer k.mu.Unlock()

	k.reload()
	return &Certificates{Own: firstDue(k.chain, certificateWarnPeriod), CA: firstDue(k.authorities, authorityWarnPeriod), ReloadError: k.reloadErr}
}

// firstDue returns the expiry of the certificate whose renewal is due first.
func firstDue(certs []*x509.Certificate, warnPeriod time.Duration) Expiry {
	var first Expiry
	for i, c := range certs {
		warnFrom := c.NotAfter.Add(-min(warnPeriod, c.NotAfter.Sub(c.NotBefore)/10))
		if i == 0 || warnFrom.Before(first.WarnFrom) {
			first = Expiry{Subject: principalOf(c), At: c.NotAfter, WarnFrom: warnFrom}
		}
	}

	return first
}

// splitChain returns the certificates of a node's chain that lead to a trusted CA, and the CAs that they lead to. Unlike
// a verification, it also works after they have expired.
func splitChain(chain, trusted []*x509.Certificate) (needed, issuers []*x509.Certificate) {
	for i, c := range chain {
		for _, ca := range trusted {
			if c.Equal(ca) || bytes.Equal(c.RawIssuer, ca.RawSubject) && c.CheckSignatureFrom(ca) == nil {
				issuers = append(issuers, ca)
			}
		}

		if len(issuers) > 0 {
			return chain[:i+1], issuers
		}
	}

	return chain, nil
}

// useAuthority records that a certificate needs one of the issuers. Several may fit if a CA was renewed with the same key, and
// then the one that expires last counts. k.mu is held.
func (k *certificateStore) useAuthority(issuers []*x509.Certificate) {
	if len(issuers) == 0 {
		return
	}

	last := slices.MaxFunc(issuers, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
	if !slices.ContainsFunc(k.authorities, last.Equal) {
		k.authorities = append(k.authorities, last)
	}
}
