package cluster

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/internal/idle"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/mirror"
	"github.com/martinelli-go/martinelli/cluster/remote"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The client whose Config.Silos are URLs. It has no node and no membership. Package remote keeps one WebSocket session open, and
// the silo at the other end routes the client's calls. Package mirror keeps the client's copies of the dataflow views that it
// follows. Each new session must reach the same cluster, which must not have been rolled back (rollback_detection.go).

// ErrOffline means that a WebSocket client has sent nothing, because it has no session with a silo. It is a grains.ErrNotExecuted
// too.
var ErrOffline = session.ErrOffline

// SessionRefused is the error of a WebSocket client that a silo does not admit. It is a grains.ErrDenied too if the login or the
// origin is refused.
//
//	Reason uint8  // 1: the login is refused; 2: the silo is full; 3: it starts or stops; 4: no common version of the protocol;
//	              // 5: the page's origin is not allowed; 6: the handler is set up wrongly
//	Detail string // what the silo says
type SessionRefused = session.Refused

var errByWebSocket = fmt.Errorf("a WebSocket client reaches only one silo. Connect to the silos' own addresses for this: %w", wire.ErrUnsupported)

func (c Config) usesWebSocket() bool {
	silos := strings.TrimSpace(c.Silos)
	return strings.HasPrefix(silos, "ws://") || strings.HasPrefix(silos, "wss://")
}

// connectByWebSocket is Connect for URLs.
func connectByWebSocket(ctx context.Context, c Config) (*Client, error) {
	kinds, err := c.kinds()
	if err != nil {
		return nil, err
	}

	dial, err := c.dial()
	if err != nil {
		return nil, err
	}

	cl := withClient(&clientState{kinds: kinds, membership: &view.Holder{}, copies: mirror.New(mirror.Config{Kinds: kinds})})
	idleClock := idle.From(ctx)
	var clusterID string // the cluster id of the first session; only the goroutine of cl.remote uses it

	// Keep connects in the background, and reconnects whenever the session ends.
	cl.remote, err = remote.Keep(remote.Config{
		URLs: c.Silos, Token: c.Token, Dial: dial, TrustNetwork: c.TrustNetwork, Kinds: kinds, Logger: remote.OrDiscard(c.Logger),
		Outgoing: c.Outgoing, Patience: link.DefaultTimeout, ObserversLost: c.ObserversLost, Follow: cl.copies.Follow,
		// Patience, above, is how long a call waits for a session.
		//
		// Past returns the rollback query (rollback_detection.go) that each new session begins with. Attach gets the silo's first
		// message (session.Welcome), which has the answer. An error of Attach ends that session.
		Past: func() string { return string(cl.history.encodeQuery(clusterID)) },
		Attach: func(s *session.Session, w session.Welcome) (func(), error) {
			if clusterID == "" {
				clusterID = w.Cluster
			}

			if w.Cluster != clusterID {
				return nil, ErrOtherCluster
			}

			cl.history.applyAnswer([]byte(w.Past))
			if err := cl.history.err(); err != nil {
				return nil, err
			}

			if w.Past != "" { // silos of earlier releases do not answer
				cl.loops.Go(func() { cl.history.follow(s, idleClock) })
			}

			return cl.copies.Attach(s), nil
		},
	})

	if configErr, ok := errors.AsType[*remote.ConfigError](err); ok {
		cl.copies.Close()
		return nil, &ConfigError{strings.Replace(configErr.Field, "URLs", "Silos", 1), configErr.Reason}
	}

	cl.caller = wire.NewCaller(cl.remote.Engine())
	err = cl.remote.AwaitAdmission(ctx)
	if err == nil {
		return cl.Client, nil
	}

	// The silos have refused this client permanently, or ctx has ended. reason explains why the client is offline.
	_, reason := cl.remote.State()
	cl.closeRemote()
	if refused, ok := errors.AsType[*SessionRefused](err); ok && refused.Lasting() { // a permanent refusal
		return nil, fmt.Errorf("cluster: %w", refused)
	}

	if reason == nil {
		reason = err
	}

	if _, overQuota := errors.AsType[*wire.OverQuota](reason); overQuota {
		return nil, fmt.Errorf("cluster: %w: %w", reason, context.Cause(ctx))
	}

	return nil, &NoSilo{map[string]string{"WebSocket": strings.TrimSuffix(reason.Error(), ": "+ErrOffline.Error())}, context.Cause(ctx)}
}

func (c *clientState) closeRemote() {
	_ = c.remote.Close() // It cannot fail.
	c.loops.Wait()
	c.copies.Close()
}

// dial returns the function that opens the client's connections.
func (c Config) dial() (session.DialFunc, error) {
	switch {
	case c.TLS.IsZero():
		return session.DialWith(c.HTTPClient), nil
	case c.HTTPClient != nil:
		return nil, &ConfigError{"TLS", "is set, and so is HTTPClient. Put the certificates into that client, or remove it"}
	}

	if _, err := webTLS(c.TLS); err != nil {
		return nil, &ConfigError{"TLS", err.Error()}
	}

	return func(ctx context.Context, url string) (session.Conn, error) {
		config, err := webTLS(c.TLS) // The files may have been renewed.
		if err != nil {
			return nil, fmt.Errorf("reading the files of Config.TLS: %w", err)
		}

		transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: config}
		defer transport.CloseIdleConnections()

		return session.DialWith(&http.Client{Transport: transport})(ctx, url)
	}, nil
}

// webTLS reads the files for an HTTPS server, whose certificate must name the URL's host.
func webTLS(files TLS) (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if files.Cert != "" || files.Key != "" {
		cert, err := tls.LoadX509KeyPair(files.Cert, files.Key)
		if err != nil {
			return nil, fmt.Errorf("certificate %q with key %q: %w", files.Cert, files.Key, err)
		}
		config.Certificates = []tls.Certificate{cert}
	}

	if files.CA != "" {
		pem, err := os.ReadFile(files.CA)
		if err != nil {
			return nil, fmt.Errorf("CA: %w", err)
		}

		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("CA %s holds no certificate in PEM", files.CA)
		}
	}

	return config, nil
}
