package grant_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/cluster/internal/grant/signing"
	"github.com/martinelli-go/martinelli/crdt/decodetest"
)

func TestGoldenBytes(t *testing.T) {
	t.Parallel()
	decodetest.Golden(t, "Certificate", func(c grant.Certificate) []byte { return c.Append(nil) }, grant.DecodeCertificate)
	decodetest.Golden(t, "Grant", func(g grant.Grant) []byte { return g.Append(nil) }, grant.DecodeGrant)
	decodetest.Golden(t, "Bulletin", func(b grant.Bulletin) []byte { return b.Append(nil) }, grant.DecodeBulletin)
}

func TestProofsOfConnections(t *testing.T) {
	t.Parallel()

	secret := []byte("secret")
	binding := []byte("this connection")
	silos := signing.NewAuthority(secret, "one")
	alice := signing.Credentials(silos, "alice", 10)
	bob := signing.Credentials(silos, "bob", 10)
	bob.Bulletin = bob.Bulletin.Revoke(grant.OfPrincipal(bob.Scheme, "carol"), 1)
	peerCert, err := bob.Check(alice.Prove(binding), binding, 5)
	require.NoError(t, err)
	require.Equal(t, alice.Principal(), peerCert.Principal)

	borrowed := *bob
	borrowed.Certificate = alice.Certificate

	for name, c := range map[string]struct {
		proof []byte
		want  error
	}{
		"none":                  {nil, grant.ErrForged},
		"of another connection": {alice.Prove([]byte("another")), grant.ErrForged},
		"with another key":      {borrowed.Prove(binding), grant.ErrForged},
		"for another purpose":   {slices.Concat(alice.Certificate, alice.Seal(grant.OfUnit, slices.Clone(binding))[len(binding):]), grant.ErrForged},
		"of another cluster":    {signing.Credentials(signing.NewAuthority(secret, "two"), "alice", 10).Prove(binding), grant.ErrForged},
		"expired":               {signing.Credentials(silos, "alice", 5).Prove(binding), grant.ErrExpired},
		"revoked":               {signing.Credentials(silos, "carol", 10).Prove(binding), grant.ErrRevoked},
	} {
		_, err := bob.Check(c.proof, binding, 5)
		require.ErrorIs(t, err, c.want, name)
	}
}

func TestAFullBulletinStillRevokesAll(t *testing.T) {
	t.Parallel()

	const n = grant.MaxRevocations + 10
	var b grant.Bulletin
	for i := range grant.Subject(n) {
		b = b.Revoke(n-i, 0)
	}

	require.Len(t, b.Revocations, grant.MaxRevocations)
	for i := range grant.Subject(n) {
		require.True(t, b.Revokes(n-i, int64(i)))
		require.False(t, b.Revokes(n-i, b.Serial))
	}

	require.Len(t, b.Revoke(1, 2*int64(grant.MaxTime)).Revocations, 1, "what has expired is not listed")
}
