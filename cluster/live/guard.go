package live

import (
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"strings"
)

// Guard decides who may see the dashboard. The zero value admits nobody.
type Guard struct {
	// Loopback admits browsers on this machine.
	Loopback bool
	// Operator, if set, admits the administrators whose certificates it accepts. The chain has not been verified.
	Operator func(chain []*x509.Certificate) error
	// Everybody admits all requests except cross-site requests. It is for a caller that has authenticated them.
	Everybody bool
}

// check returns an error if a request is refused.
func (g Guard) check(r *http.Request) error {
	// A page of any site can make a browser present its certificate, or reach a loopback address. So a request from another site
	// passes only if it is a navigation, such as a click on a link.
	isNavigation := r.Header.Get("Sec-Fetch-Mode") == "navigate" && r.Header.Get("Sec-Fetch-Dest") == "document"
	if site := r.Header.Get("Sec-Fetch-Site"); (site == "cross-site" || site == "same-site") && !isNavigation {
		return errors.New("a page of another site has made this request")
	}
	if g.Everybody {
		return nil
	}

	refusal := errors.New("the dashboard admits nobody")
	if g.Loopback {
		refusal = checkLocal(r)
		if refusal == nil {
			return nil
		}
	}

	switch {
	case g.Operator == nil:
		return refusal
	case r.TLS != nil && len(r.TLS.PeerCertificates) > 0:
		return g.Operator(r.TLS.PeerCertificates)
	case g.Loopback:
		return errors.Join(refusal, errNoCertificate)
	}

	return errNoCertificate
}

var errNoCertificate = errors.New("no administrator's certificate was presented: use HTTPS with one, at a server that asks for it (tls.Config.ClientAuth)")

// checkLocal returns nil if a request comes from this machine, through no proxy, and names a loopback host. Otherwise it returns
// the reason.
func checkLocal(r *http.Request) error {
	if remote, err := netip.ParseAddrPort(r.RemoteAddr); err != nil || !remote.Addr().IsLoopback() {
		return errors.New("the request comes from another machine: use a tunnel (ssh -L, kubectl port-forward), or an administrator's certificate")
	}

	for _, header := range []string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-Ip", "Via"} {
		if r.Header[header] != nil {
			return errors.New("a proxy has passed the request on, so it may come from anywhere: ask the silo's own port")
		}
	}

	// With DNS rebinding, a foreign site makes its own name resolve to 127.0.0.1. That name is then in the header Host.
	host, _, err := net.SplitHostPort(r.Host)
	if err != nil {
		host = strings.TrimSuffix(strings.TrimPrefix(r.Host, "["), "]")
	}

	if addr, err := netip.ParseAddr(host); err == nil && addr.IsLoopback() || strings.EqualFold(host, "localhost") {
		return nil
	}

	return errors.New("the address names another host: open the page at localhost or 127.0.0.1")
}
