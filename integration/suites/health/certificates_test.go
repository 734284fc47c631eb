package health

import (
	"context"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/certtest"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

const day = 24 * time.Hour

// epoch is when simulated time begins.
var epoch = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

// validFor returns a period of the given length that ends at a time after the epoch.
func validFor(lifetime, end time.Duration) certtest.Validity {
	return certtest.Validity{From: epoch.Add(end - lifetime), To: epoch.Add(end)}
}

func newAuthority(t *testing.T, v certtest.Validity) *certtest.Authority {
	ca, err := certtest.NewValid(t.TempDir(), v)
	require.NoError(t, err)
	return ca
}

// issue writes a silo's certificate, or replaces the last one.
func issue(t *testing.T, ca *certtest.Authority) silo.TLS {
	cert, key, err := ca.Issue("silo", "silo.martinelli")
	require.NoError(t, err)
	return silo.TLS{Cert: cert, Key: key, CA: ca.File}
}

func TestCertificatesThatExpireAreReported(t *testing.T) {
	ca := newAuthority(t, validFor(3650*day, 1000*day))
	ca.Validity = validFor(365*day, 31*day)
	files := issue(t, ca)

	run(t, silo.Config{TLS: files}, func(_ context.Context, w *world) {
		t := w.t
		warningWith := func(v certtest.Validity) string {
			ca.Validity = v
			issue(t, ca)
			return w.warnings()["silo certificate"].What
		}

		require.Empty(t, w.warnings())
		require.Regexp(t, `martinelli_certificate_expiry_seconds\{certificate="silo"\} 2\.678\d*e\+06`, w.metrics())
		require.Regexp(t, `martinelli_certificate_expiry_seconds\{certificate="ca"\} 8\.639\d*e\+07`, w.metrics())

		require.Equal(t, `the certificate "silo" expires at 2000-01-30T00:00:00Z`, warningWith(validFor(365*day, 29*day)))
		require.Contains(t, w.page(), "expires at 2000-01-30")

		require.Equal(t, `the certificate "silo" expired at 1999-12-31T00:00:00Z`, warningWith(validFor(365*day, -day)))
		require.Contains(t, w.metrics(), `martinelli_certificate_expiry_seconds{certificate="silo"} -864`)

		require.Empty(t, warningWith(validFor(day, 5*time.Hour)), "a short-lived certificate, shortly before its automatic renewal")

		require.NoError(t, os.WriteFile(files.Key, []byte("not a key"), 0o600))
		time.Sleep(15 * time.Second)
		require.Contains(t, w.warnings()["silo certificate"].What, "the TLS files have changed and cannot be used")

		require.Empty(t, warningWith(validFor(365*day, 364*day)))
	})
}

func TestACAThatExpiresIsReported(t *testing.T) {
	ca := newAuthority(t, validFor(3650*day, 89*day))
	ca.Validity = validFor(365*day, 364*day)

	run(t, silo.Config{TLS: issue(t, ca)}, func(_ context.Context, w *world) {
		require.Equal(w.t, `the CA "tests" expires at 2000-03-30T00:00:00Z`, w.warnings()["silo certificate"].What)
	})
}

func TestAnInspectionWarnsOfItsOwnCertificate(t *testing.T) {
	ca := newAuthority(t, validFor(3650*day, 1000*day))
	files := issue(t, ca)

	ca.Validity = validFor(365*day, 10*day)
	cert, key, err := ca.Issue("ops")
	require.NoError(t, err)

	synctest.Test(t, func(t *testing.T) {
		network := silo.NewNetwork()
		s, err := silo.Start(t.Context(), silo.Config{Advertise: "a:1", Network: network, TLS: files, Logger: quiet})
		require.NoError(t, err)
		defer func() { require.NoError(t, s.Stop(t.Context())) }()

		admin := cluster.Config{Silos: "a:1", Network: network.Messages, TLS: silo.TLS{Cert: cert, Key: key, CA: ca.File}, Logger: quiet}
		r, err := cluster.Inspect(t.Context(), admin, cluster.Inspection{})
		require.NoError(t, err)
		require.Equal(t, []string{`this client's certificate "ops" expires at 2000-01-11T00:00:00Z. Replace its files`}, r.Warnings)
	})
}
