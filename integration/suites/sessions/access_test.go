package sessions

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/certtest"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/remote"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/bank"
	"github.com/martinelli-go/martinelli/txn"
)

func TestEverythingIsAuthorized(t *testing.T) { withLedgers(t, testEverythingIsAuthorized) }

func testEverythingIsAuthorized(t *testing.T, ledgers int) {
	no := errors.New("not for you")
	f := start(t, 3, silo.Config{
		Ledgers: ledgers,
		Authorize: func(_ context.Context, c grains.Call) error {
			if c.Principal == "alice" || c.Principal == "caller" && c.Method != "" {
				return nil
			}
			return no
		},
		AuthorizeRead: func(_ context.Context, r grains.Reading) error {
			if r.Principal != "alice" {
				return no
			}
			return nil
		},
	})

	ctx, alice, caller, bob := f.ctx, f.connect("alice", f.urls[0]), f.connect("caller", f.urls[0]), f.connect("bob", f.urls[0])
	inTxn := func(c grains.Caller, do func(context.Context) error) error { return txn.Atomic(ctx, c, do) }
	for i := range spread {
		add := func(c grains.Caller) func(context.Context) error {
			return func(ctx context.Context) error {
				_, err := GetDesk(c, int64(i)).Add(ctx, 1)
				return err
			}
		}

		for name, try := range map[string]func(c grains.Caller) error{
			"call":  func(c grains.Caller) error { return add(c)(ctx) },
			"block": func(c grains.Caller) error { return inTxn(c, add(c)) },
			"write": func(c grains.Caller) error { return bank.Sent.At(c, account(i)).Add(ctx, 1) },
			"write in a block": func(c grains.Caller) error {
				return inTxn(c, func(ctx context.Context) error { return bank.Sent.At(c, account(i)).Add(ctx, 1) })
			},
			"read": func(c grains.Caller) error {
				_, err := bank.Sent.At(c, account(i)).Value(ctx)
				return err
			},
			"read in a block": func(c grains.Caller) error {
				return inTxn(c, func(ctx context.Context) error {
					_, err := bank.Sent.At(c, account(i)).Value(ctx)
					return err
				})
			},
			"keys": func(c grains.Caller) error {
				_, err := wire.Of(c).Keys(ctx, "bank.sent")
				return err
			},
			"view": func(c grains.Caller) error {
				_, err := dataflow.On(c, Even).Len(ctx)
				return err
			},
		} {
			require.NoError(t, try(alice), name)
			err := try(bob)
			require.ErrorIs(t, err, grains.ErrDenied, name)
			require.ErrorContains(t, err, no.Error(), name)
		}

		require.NoError(t, add(caller)(ctx))
		require.ErrorIs(t, inTxn(caller, add(caller)), grains.ErrDenied, "it may call, but not change grains in its own block")
		require.EqualValues(t, 3, must(GetDesk(alice, int64(i)).Sum(ctx)))
	}
}

func TestIDsAndBlocksOfOthersAreRefused(t *testing.T) {
	t.Parallel()
	f := start(t, 1, silo.Config{})
	ctx, alice, bob := f.ctx, f.connect("alice", f.urls[0]), f.bare("bob", f.urls[0])
	require.NoError(t, txn.Atomic(ctx, alice, func(ctx context.Context) error {
		id := wire.BlockOf(ctx).BlockID()
		_, err := bob.ask(session.ServiceCalls, protocol.Request{Block: 1, To: wire.NewID("sessions.Desk", "1")})
		require.ErrorIs(t, err, wire.ErrAborted)
		_, err = bob.ask(session.ServiceAtomic, protocol.Request{ID: id})
		require.ErrorIs(t, err, grains.ErrDenied)
		_, err = bob.ask(session.ServiceLedger, protocol.Request{Op: protocol.End, ID: id})
		require.ErrorIs(t, err, grains.ErrDenied)
		return Numbers.On(alice).Add(ctx, 1)
	}))
	_, err := bob.ask(session.ServiceAtomic, protocol.Request{})
	require.ErrorContains(t, err, "no id")
	_, err = bob.ask(session.ServiceCalls, protocol.Request{Body: make([]byte, 2<<20)})
	require.ErrorIs(t, err, grains.ErrTooLarge)

	// Anybody may ask about a transaction of a silo. A question far ahead must not make the ledger forget the others.
	var id txn.ID
	s := f.silos[0]
	require.NoError(t, txn.Atomic(ctx, s, func(ctx context.Context) error {
		id = wire.BlockOf(ctx).BlockID()
		return Numbers.On(s).Add(ctx, 2)
	}))
	_, _ = txn.Outcome(ctx, alice, txn.ID{Client: id.Client, Seq: 1 << 30})
	require.Equal(t, txn.Committed, must(txn.Outcome(ctx, alice, id)))

	for number := range uint64(1024) {
		must(bob.ask(session.ServiceObservers, protocol.Request{Op: protocol.Observe, Observer: number, Key: "k"}))
	}
	_, err = bob.ask(session.ServiceObservers, protocol.Request{Op: protocol.Observe, Observer: 1024, Key: "k"})
	require.ErrorIs(t, err, grains.ErrOverloaded)
	resume := protocol.Request{Op: protocol.Resume, Key: "k"}
	require.Equal(t, protocol.Gone, must(f.bare("carol", f.urls[0]).ask(session.ServiceObservers, resume)).Status)
	require.Zero(t, must(f.bare("bob", f.urls[0]).ask(session.ServiceObservers, resume)).Status)
}

// A client that was quiet for long finds that the ledger has forgotten its number.
func TestBlockGetsAnotherNumber(t *testing.T) {
	t.Parallel()

	f := start(t, 1, silo.Config{})
	c := f.connect("alice", f.urls[0])
	var id txn.ID
	add := func(ctx context.Context) error {
		id = wire.BlockOf(ctx).BlockID()
		_, err := GetDesk(c, 1).Add(ctx, 1)
		return err
	}
	require.NoError(t, txn.Atomic(f.ctx, c, add))

	must(f.bare("alice", f.urls[0]).ask(session.ServiceLedger, protocol.Request{Op: protocol.End, ID: id}))
	require.NoError(t, txn.Atomic(f.ctx, c, add))
	require.EqualValues(t, 2, must(GetDesk(c, 1).Sum(f.ctx)))
}

// page sends the Origin header of a browser.
type page string

func (p page) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Origin", strings.ReplaceAll(string(p), "HOST", r.URL.Host))
	return http.DefaultTransport.RoundTrip(r)
}

func TestSessionsAreRefusedWithAReason(t *testing.T) {
	t.Parallel()
	f := start(t, 1, silo.Config{})
	s := f.silos[0]
	reason := func(url, principal string, origin page) session.Reason {
		c, err := session.DialWith(&http.Client{Transport: origin})(f.ctx, url)
		require.NoError(t, err)
		defer c.Close()
		_, err = session.Greet(f.ctx, c, session.Hello{Token: principal})
		if refused, ok := errors.AsType[*session.Refused](err); ok {
			return refused.Reason
		}
		require.NoError(t, err)
		return 0
	}
	require.Equal(t, session.Denied, reason(f.urls[0], "", ""))
	require.Zero(t, reason(f.urls[0], "alice", "http://HOST"))
	require.Equal(t, session.WrongOrigin, reason(f.urls[0], "alice", "https://a.shop.example"))
	open := f.serve(s.Edges(byToken, silo.EdgeConfig{Origins: []string{"https://*.shop.example"}}))
	require.Zero(t, reason(open, "alice", "https://a.shop.example"))
	for _, origin := range []page{"http://a.shop.example", "https://a.shop.example.org", "null"} {
		require.Equal(t, session.WrongOrigin, reason(open, "alice", origin), origin)
	}
	for _, h := range []http.Handler{
		s.Edges(nil), s.Edges(byToken, silo.EdgeConfig{Origins: []string{"shop.example"}}),
		s.Edges(func(*http.Request) (string, error) { panic("as asked") }),
	} {
		require.Equal(t, session.Misconfigured, reason(f.serve(h), "alice", ""))
	}

	small := f.serve(s.Edges(byToken, silo.EdgeConfig{MaxSessions: 1}))
	first := f.bare("alice", small)
	require.Equal(t, session.Full, reason(small, "bob", ""))
	first.Close(nil)
	require.Eventually(t, func() bool { return reason(small, "bob", "") == 0 }, patience, tick)

	_, err := cluster.Connect(f.ctx, cluster.Config{Silos: f.urls[0], Token: token("expired")})
	require.ErrorAs(t, err, new(*cluster.SessionRefused))
	require.ErrorIs(t, err, grains.ErrDenied)
	require.ErrorContains(t, err, "no valid token")
	_, err = cluster.Connect(f.ctx, cluster.Config{Silos: f.urls[0], TLS: cluster.TLS{CA: "missing.pem"}})
	require.ErrorAs(t, err, new(*cluster.ConfigError))

	ctx, cancel := context.WithTimeout(f.ctx, time.Second)
	defer cancel()
	_, err = cluster.Connect(ctx, cluster.Config{Silos: f.serve(http.RedirectHandler("http"+f.urls[0][2:], http.StatusFound)), Token: token("alice")})
	require.ErrorAs(t, err, new(*cluster.NoSilo), "the token has followed a redirect")
	require.ErrorContains(t, err, "302")

	last := f.bare("alice", f.urls[0])
	require.NoError(t, s.Stop(f.ctx))
	<-last.Context().Done()
	require.ErrorAs(t, context.Cause(last.Context()), new(*session.Refused))
	require.Equal(t, session.Unavailable, reason(f.urls[0], "alice", ""))
}

func TestLoginIsCheckedAgain(t *testing.T) {
	t.Parallel()

	f := start(t, 1, silo.Config{})
	var asked atomic.Int32
	url := f.serve(f.silos[0].Edges(func(r *http.Request) (string, error) {
		asked.Add(1)
		principal, err := byToken(r)
		return strings.TrimSuffix(principal, " renewed"), err
	}, silo.EdgeConfig{Every: tick}))

	for _, last := range []string{"expired", "bob"} {
		var now atomic.Value
		now.Store("alice")
		sessions := make(chan *session.Session, 16)
		l := must(remote.Keep(remote.Config{
			URLs: url, Token: func(context.Context) (string, error) { return now.Load().(string), nil },
			Attach: func(s *session.Session, _ session.Welcome) (func(), error) {
				sessions <- s
				return nil, nil
			},
		}))

		life := (<-sessions).Context()
		now.Store("alice renewed")
		before := asked.Load()
		require.Eventually(t, func() bool { return asked.Load() > before+3 }, patience, tick)
		require.NoError(t, life.Err())
		now.Store(last)
		require.Eventually(t, func() bool { return errors.Is(context.Cause(life), grains.ErrDenied) }, patience, tick)
		require.NoError(t, l.Close())
	}
}

func TestClientStaysWithItsCluster(t *testing.T) {
	t.Parallel()

	f := start(t, 1, silo.Config{})
	other := start(t, 1, silo.Config{})
	c := f.connect("alice", f.urls[0], other.urls[0])
	require.NoError(t, f.silos[0].Stop(f.ctx))
	ctx, cancel := context.WithTimeout(f.ctx, time.Second)
	defer cancel()

	require.Error(t, Numbers.On(c).Add(ctx, 1))
	require.Zero(t, must(Numbers.On(other.silos[0]).Len(f.ctx)))
}

func TestCertificates(t *testing.T) {
	t.Parallel()

	var principal atomic.Value
	f := start(t, 1, silo.Config{Authorize: func(_ context.Context, c grains.Call) error {
		principal.Store(c.Principal)
		return nil
	}})

	ca := must(certtest.New(t.TempDir()))
	cert, key, err := ca.Issue("server", "localhost")
	require.NoError(t, err)
	server := httptest.NewUnstartedServer(f.silos[0].Edges(func(r *http.Request) (string, error) {
		return r.TLS.PeerCertificates[0].Subject.CommonName, nil
	}))
	server.TLS = &tls.Config{
		Certificates: []tls.Certificate{must(tls.LoadX509KeyPair(cert, key))},
		ClientAuth:   tls.RequireAndVerifyClientCert,
		ClientCAs:    x509.NewCertPool(),
	}

	server.TLS.ClientCAs.AppendCertsFromPEM(must(os.ReadFile(ca.File)))
	server.StartTLS()
	defer server.Close()

	cert, key, err = ca.Issue("alice")
	require.NoError(t, err)
	url := strings.Replace(server.URL, "https://127.0.0.1", "wss://localhost", 1)
	c := must(cluster.Connect(f.ctx, cluster.Config{Silos: url, TLS: cluster.TLS{Cert: cert, Key: key, CA: ca.File}, Logger: quiet}))
	defer c.Close()

	must(GetDesk(c, 1).Add(f.ctx, 1))
	require.Equal(t, "alice", principal.Load())
}
