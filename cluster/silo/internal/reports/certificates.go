package reports

import (
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/internal/trouble"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// examineCertificates reports when the silo's certificate and its CA expire, and warns if their renewal is overdue.
func (s *Reporter) examineCertificates(f *wire.Findings) {
	certs := s.Self.Node.Certificates()
	if certs == nil {
		return
	}

	examineExpiry(f, "silo", "the certificate", certs.Own, "Replace the files of TLS.Cert and TLS.Key")
	examineExpiry(f, "ca", "the CA", certs.CA, "Replace the CA on all nodes, and remove the old one from TLS.CA")

	if certs.ReloadError != nil {
		f.Trouble(wire.Trouble{
			Area: wire.AreaSilo, Name: trouble.CertificateName, What: "the TLS files have changed and cannot be used, so the silo could not restart",
			Next: "Fix the files. Until then the silo uses the earlier certificates", Cause: certs.ReloadError.Error(),
		})
	}
}

// examineExpiry adds the metric of one certificate, with the given label, and its health warning.
func examineExpiry(f *wire.Findings, label, noun string, expiry actor.Expiry, remedy string) {
	if expiry.At.IsZero() {
		return
	}

	f.Figure("martinelli_certificate_expiry_seconds", "Time until the silo's certificate (silo) or its CA (ca) expires. It is negative afterwards.",
		time.Until(expiry.At).Seconds(), "certificate", label)

	if expiry.Due() {
		f.Trouble(wire.Trouble{
			Area: wire.AreaSilo, Name: trouble.CertificateName, What: noun + " " + expiry.String(), Since: expiry.WarnFrom,
			Next: remedy + ", which needs no restart. With an expired certificate, open connections go on, but new ones fail",
		})
	}
}
