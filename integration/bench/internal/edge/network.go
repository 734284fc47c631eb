package edge

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/integration/bench/internal/edge/things"
)

// This file has the network of one device under measurement. It wraps the node's dial function, so that a part can take the
// device offline, bring it back, and count the bytes that it sends and receives.

// dialer dials silos whose certificate is signed by the authority in the file roots.
func dialer(roots string) (session.DialFunc, error) {
	b, err := os.ReadFile(roots)
	if err != nil {
		return nil, err
	}

	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(b) {
		return nil, fmt.Errorf("%s holds no certificate", roots)
	}

	return session.DialWith(&http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool, ServerName: serverName}}}), nil
}

// deviceConfig is the configuration of a user's device, without a store.
func deviceConfig(user, url string, dial session.DialFunc) edge.Config {
	return edge.Config{Grains: things.Shared(), Sync: url, Dial: dial, Token: func(context.Context) (string, error) { return user, nil }}
}

// network is what one device reaches the silos by. It counts the bytes of frames, and can be cut.
type network struct {
	inner          session.DialFunc
	sent, received atomic.Int64

	mu     sync.Mutex
	down   bool
	conn   session.Conn // the last one
	dialed time.Time    // when the dial of conn began
}

var errDown = errors.New("the network is down")

func newNetwork(roots string) (*network, error) {
	inner, err := dialer(roots)
	return &network{inner: inner}, err
}

func (n *network) dial(ctx context.Context, url string) (session.Conn, error) {
	began := time.Now()
	n.mu.Lock()
	defer n.mu.Unlock() // so that no connection slips through a cut

	if n.down {
		return nil, errDown
	}

	c, err := n.inner(ctx, url)
	if err != nil {
		return nil, err
	}

	n.conn = c
	n.dialed = began
	return counted{c, n}, nil
}

// cut ends the connection, and makes dials fail.
func (n *network) cut() {
	n.mu.Lock()
	defer n.mu.Unlock()

	n.down = true
	if n.conn != nil {
		_ = n.conn.Close() // it may have ended
	}
}

// heal lets dials succeed again. It does not notify the node.
func (n *network) heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.down = false
}

func (n *network) lastDial() time.Time {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.dialed
}

// takeOffline cuts the network, and waits until the node has noticed.
func (n *network) takeOffline(ctx context.Context, node *edge.Node) error {
	n.cut()
	for status := range node.Watch(ctx) {
		if !status.Online() {
			return nil
		}
	}

	return fmt.Errorf("the node stays online without a network: %w", ctx.Err())
}

type counted struct {
	session.Conn
	network *network
}

func (c counted) Read(ctx context.Context) ([]byte, error) {
	frame, err := c.Conn.Read(ctx)
	c.network.received.Add(int64(len(frame)))
	return frame, err
}

func (c counted) Write(ctx context.Context, frame []byte) error {
	c.network.sent.Add(int64(len(frame)))
	return c.Conn.Write(ctx, frame)
}
