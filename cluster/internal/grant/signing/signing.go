// Package signing implements the cryptography of package grant: Ed25519 and SHA-256.
package signing

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha256"

	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Scheme implements grant.Scheme.
type Scheme struct{}

// Keys implements grant.Scheme.
func (Scheme) Keys(seed []byte) (secret, public []byte) {
	key := ed25519.NewKeyFromSeed(seed)
	return key, key.Public().(ed25519.PublicKey)
}

// Sign implements grant.Scheme.
func (Scheme) Sign(secret, message []byte) []byte { return ed25519.Sign(secret, message) }

// Verify implements grant.Scheme.
func (Scheme) Verify(public, message, signature []byte) bool {
	return len(public) == ed25519.PublicKeySize && ed25519.Verify(public, message, signature)
}

// Hash implements grant.Scheme.
func (Scheme) Hash(message []byte) [32]byte { return sha256.Sum256(message) }

// NewAuthority derives the key with which all silos of a cluster sign. A restored cluster has a different id, and so a different
// key.
func NewAuthority(secret []byte, cluster string) grant.Signer {
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte("martinelli-friends/authority/" + cluster))
	return grant.NewSigner(Scheme{}, mac.Sum(nil))
}

// Credentials creates the credentials of a new device without a silo, for tests of connections.
func Credentials(authority grant.Signer, principal string, until int64) *grant.Credentials {
	seed := make([]byte, grant.KeySize)
	wire.ReadRandom(seed)
	c := &grant.Credentials{Signer: grant.NewSigner(Scheme{}, seed), Authority: authority.Public}
	c.Certificate = authority.Seal(grant.OfCertificate, grant.Certificate{Principal: principal, Key: c.Public, Until: until}.Append(nil))
	return c
}
