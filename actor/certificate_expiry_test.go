package actor

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/certtest"
)

const day = 24 * time.Hour

// validity returns a period of the given length that ends after left.
func validity(lifetime, left time.Duration) certtest.Validity {
	end := time.Now().Add(left).Truncate(time.Second).UTC()
	return certtest.Validity{From: end.Add(-lifetime), To: end}
}

func authorityFor(t *testing.T, v certtest.Validity) *certtest.Authority {
	a, err := certtest.NewValid(t.TempDir(), v)
	require.NoError(t, err)
	return a
}

func TestTheNoticeOfAnExpiryDependsOnTheLifetime(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ lifetime, own, ca time.Duration }{
		{3650 * day, 30 * day, 90 * day},
		{365 * day, 30 * day, 876 * time.Hour},
		{90 * day, 9 * day, 9 * day},
		{time.Hour, 6 * time.Minute, 6 * time.Minute},
	} {
		for _, left := range []time.Duration{time.Minute, -time.Minute} {
			v := validity(c.lifetime, left)
			n := overTCP(t, Config{TLS: issue(t, authorityFor(t, v), "silo")})

			require.Equal(t, &Certificates{
				Own: Expiry{Subject: "silo", At: v.To, WarnFrom: v.To.Add(-c.own)},
				CA:  Expiry{Subject: "tests", At: v.To, WarnFrom: v.To.Add(-c.ca)},
			}, n.Certificates())
		}
	}

	require.Nil(t, overTCP(t, Config{}).Certificates())
}

func TestExpiriesFollowTheFilesWithoutAConnection(t *testing.T) {
	t.Parallel()
	ca := authorityFor(t, validity(3650*day, 1000*day))
	ca.Validity = validity(365*day, day)
	files := issue(t, ca, "silo")
	n := overTCP(t, Config{TLS: files})
	before := n.Certificates().Own

	require.NoError(t, os.WriteFile(files.Key, []byte("not a key"), 0o600))
	require.ErrorContains(t, n.Certificates().ReloadError, files.Key)
	require.Equal(t, before, n.Certificates().Own)

	ca.Validity = validity(365*day, 364*day)
	issue(t, ca, "silo")
	require.NoError(t, n.Certificates().ReloadError)
	require.Equal(t, ca.Validity.To, n.Certificates().Own.At)
}

// While a CA is replaced, the file has both. The old one matters only if somebody still uses it.
func TestOnlyAuthoritiesInUseCount(t *testing.T) {
	t.Parallel()
	old := authorityFor(t, validity(3650*day, day))
	current := authorityFor(t, validity(3650*day, 3649*day))
	oldPEM, err := os.ReadFile(old.File)
	require.NoError(t, err)
	currentPEM, err := os.ReadFile(current.File)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(current.File, append(oldPEM, currentPEM...), 0o600))

	n := overTCP(t, Config{TLS: issue(t, current, "silo")})
	require.Equal(t, current.Validity.To, n.Certificates().CA.At)

	files := issue(t, old, "client")
	files.CA = current.File
	require.NoError(t, shake(t, guardOf(t, Config{TLS: files}), n.guard).accept)
	require.Equal(t, old.Validity.To, n.Certificates().CA.At)

	require.NoError(t, os.WriteFile(current.File, currentPEM, 0o600))
	require.Equal(t, current.Validity.To, n.Certificates().CA.At)
}
