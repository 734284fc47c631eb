package graintest

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
)

// A Device dials through Device.dial, on the edge node's own goroutines, and gets an in-memory pipe to a silo. Tests cause faults
// by closing that pipe, by refusing to dial, or by dropping what is read from the pipe. Cluster.mu guards all of that state
// except losesAnswers.

// Device is an edge node whose store (its database) and connection are in memory. It has a real session (an authenticated
// connection) with one silo, and switches to another when that silo is killed or stopped. Pause, Partition, Drop and Delay do not
// affect its connection. It is closed when the test ends.
type Device struct {
	*edge.Node
	cluster      *Cluster
	principal    string
	config       edge.Config
	store        *store.Memory
	losesAnswers atomic.Bool

	// These are guarded by cluster.mu.
	disconnected bool         // dial fails while this is set
	conn         session.Conn // the latest connection
	peer         *member      // the silo at the other end of conn
}

// Device returns a new device with an empty store, which knows the cluster's Config.Grains. The silos authenticate it as
// principal. It is online if a silo is serving. Devices are assigned to silos round-robin, starting with silo 0.
func (c *Cluster) Device(principal string) *Device {
	c.t.Helper()
	return c.DeviceWith(principal, edge.Config{})
}

// DeviceWith is Device with more settings. Grains and Logger default to those of the cluster. Dir, Store, Sync and Dial must
// not be set.
func (c *Cluster) DeviceWith(principal string, config edge.Config) *Device {
	c.t.Helper()
	require.True(c.t, config.Dir == "" && config.Store == nil && config.Sync == "" && config.Dial == nil,
		"a device has its own store and connection: leave Dir, Store, Sync and Dial empty")

	d := &Device{cluster: c, principal: principal, store: store.NewMemory()}
	c.mu.Lock()
	first := len(c.devices)
	c.devices = append(c.devices, d)
	c.mu.Unlock()

	urls := make([]string, len(c.silos))
	for i := range urls {
		urls[i] = c.silos[(first+i)%len(urls)].url()
	}

	if config.Grains == nil {
		config.Grains = c.kinds
	}

	config.Store, config.Sync, config.Dial = d.store, strings.Join(urls, ","), d.dial
	config.Logger = cmp.Or[edge.Logger](config.Logger, c.logger)
	d.config = config
	d.open()

	return d
}

func (d *Device) open() {
	t := d.cluster.t
	t.Helper()

	n, err := edge.Open(t.Context(), d.config)
	require.NoError(t, err, "opening the device of %q", d.principal)
	d.Node = n
	d.dialNow()
}

// dialNow makes the node dial immediately.
func (d *Device) dialNow() {
	if !d.losesAnswers.Load() {
		_, _ = d.Online(d.cluster.t.Context()) // Status reports why the device stays offline
	}
}

// Disconnect cuts the device off until Connect. It returns when the node has noticed. Messages that are in transit to the silo
// may still arrive.
func (d *Device) Disconnect() {
	d.cluster.t.Helper()
	d.cluster.mu.Lock()
	d.disconnected = true
	d.closeConn()
	d.cluster.mu.Unlock()

	ctx, cancel := context.WithTimeout(d.cluster.t.Context(), timeout)
	defer cancel()

	for s := range d.Watch(ctx) {
		if !s.Online() {
			return
		}
	}

	require.NoError(d.cluster.t, ctx.Err(), "waiting for the device of %q to be offline", d.principal)
}

// LoseAnswers drops everything that silos send to the device, until Connect. Messages from the device still arrive. The node
// gives up its session after ten seconds, and cannot establish a new one.
func (d *Device) LoseAnswers() { d.losesAnswers.Store(true) }

// Connect undoes Disconnect and LoseAnswers. The device is then online, if a silo serves and admits it. Connect does not wait
// for its changes to arrive: Flush does.
func (d *Device) Connect() {
	d.cluster.t.Helper()
	if d.losesAnswers.Load() {
		d.Disconnect() // a session cannot continue after lost messages
		d.losesAnswers.Store(false)
	}

	d.cluster.mu.Lock()
	d.disconnected = false
	d.cluster.mu.Unlock()

	d.dialNow()
}

// Restart stops the device as a power cut would, and restarts it with the data that it had made durable. Disconnect and
// LoseAnswers stay in force. It replaces d.Node, so nothing may use d meanwhile, and handles that were created earlier fail with
// edge.ErrClosed.
func (d *Device) Restart() {
	t := d.cluster.t
	t.Helper()

	d.store.Crash()
	d.cluster.mu.Lock()
	wasDisconnected := d.disconnected
	d.disconnected = true
	d.closeConn()
	d.cluster.mu.Unlock()

	_ = d.Close() // an error is expected, because the node has neither disk nor network
	d.cluster.mu.Lock()
	d.disconnected = wasDisconnected
	d.cluster.mu.Unlock()

	require.NoError(t, d.store.Open())
	d.open()
}

var (
	errDisconnected = errors.New("the test has disconnected the device")
	errSiloDown     = errors.New("the silo is down")
)

func (m *member) url() string { return "wss://" + m.config.Advertise + "/edge" }

func (d *Device) dial(_ context.Context, url string) (session.Conn, error) {
	c := d.cluster
	c.mu.Lock()
	defer c.mu.Unlock()

	m := c.silos[slices.IndexFunc(c.silos, func(m *member) bool { return m.url() == url })]
	switch {
	case d.disconnected:
		return nil, errDisconnected
	case m.dialTarget == nil:
		return nil, errSiloDown
	}

	d.conn = &lossyConn{Conn: m.dialTarget.EdgePipeWith(d.authenticator()), losesAnswers: &d.losesAnswers}
	d.peer = m
	return d.conn, nil
}

// authenticator returns the function that logs the device in.
func (d *Device) authenticator() func(*http.Request) (string, error) {
	if d.cluster.claims == nil {
		return func(*http.Request) (string, error) { return d.principal, nil }
	}

	return silo.WithClaims(func(*http.Request) (string, grains.Claims, error) {
		return d.principal, d.cluster.claims(d.principal), nil
	})
}

// closeConn closes the connection. The caller holds cluster.mu.
func (d *Device) closeConn() {
	if d.conn != nil {
		_ = d.conn.Close() // closing a pipe cannot fail
	}
}

// lossyConn is a device's end of a connection. It drops what it reads while losesAnswers is set, or after Close.
type lossyConn struct {
	session.Conn
	losesAnswers *atomic.Bool
	closed       atomic.Bool
}

func (l *lossyConn) Read(ctx context.Context) ([]byte, error) {
	for {
		if frame, err := l.Conn.Read(ctx); err != nil || !l.losesAnswers.Load() && !l.closed.Load() {
			return frame, err
		}
	}
}

func (l *lossyConn) Close() error {
	l.closed.Store(true)
	return l.Conn.Close()
}

// disconnectDevices closes the connections of devices to a silo, and refuses new ones.
func (c *Cluster) disconnectDevices(m *member) {
	c.mu.Lock()
	defer c.mu.Unlock()

	m.dialTarget = nil
	for _, d := range c.devices {
		if d.peer == m {
			d.closeConn()
		}
	}
}

func (c *Cluster) closeDevices() {
	c.mu.Lock()
	devices := c.devices
	c.mu.Unlock()

	for _, d := range devices {
		if d.Node == nil { // the device failed to open
			continue
		}

		if err := d.Close(); err != nil {
			c.t.Errorf("closing the device of %q: %v", d.principal, err)
		}
	}
}
