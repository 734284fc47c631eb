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

// A Device dials through Device.dial, on the edge node's own goroutines, and gets a pipe to a silo in memory. Tests cause
// faults by closing that pipe, by refusing to dial, or by dropping what is read from it. Cluster.mu guards all of that state
// but losesAnswers.

// Device is an edge node whose store and connection are in memory. It has a real session with one silo, and goes to another
// when that is killed or stopped. Pause, Partition, Drop and Delay do not touch its connection. It is closed when the test
// ends.
type Device struct {
	*edge.Node
	cluster      *Cluster
	principal    string
	config       edge.Config
	store        *store.Memory
	losesAnswers atomic.Bool

	// These are guarded by cluster.mu.
	off  bool         // dial refuses
	conn session.Conn // the last one
	to   *member      // its silo
}

// Device returns a new device with an empty store, which knows the cluster's Config.Grains. The silos take it for principal.
// It is online if a silo serves. Devices begin at the silos in turn, the first at silo 0.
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
	d.try()
}

// try has the node dial now.
func (d *Device) try() {
	if !d.losesAnswers.Load() {
		_, _ = d.Online(d.cluster.t.Context()) // Status says why it stays offline
	}
}

// Disconnect cuts the device off until Connect. It returns when the node has noticed. What is on its way to the silo may still
// arrive.
func (d *Device) Disconnect() {
	d.cluster.t.Helper()
	d.cluster.mu.Lock()
	d.off = true
	d.cut()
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

// LoseAnswers loses all that silos send to the device, until Connect. What the device sends still arrives. The node gives its
// session up after ten seconds, and gets no new one.
func (d *Device) LoseAnswers() { d.losesAnswers.Store(true) }

// Connect undoes Disconnect and LoseAnswers. The device is then online, if a silo serves and admits it. Connect does not wait
// for its changes to arrive: Flush does.
func (d *Device) Connect() {
	d.cluster.t.Helper()
	if d.losesAnswers.Load() {
		d.Disconnect() // a session cannot go on with a gap
		d.losesAnswers.Store(false)
	}

	d.cluster.mu.Lock()
	d.off = false
	d.cluster.mu.Unlock()

	d.try()
}

// Restart ends the device as a power cut would, and starts it with what it had made durable. Disconnect and LoseAnswers stay
// in force. It replaces d.Node, so nothing may use d meanwhile, and handles that were made before fail with edge.ErrClosed.
func (d *Device) Restart() {
	t := d.cluster.t
	t.Helper()

	d.store.Crash()
	d.cluster.mu.Lock()
	off := d.off
	d.off = true
	d.cut()
	d.cluster.mu.Unlock()

	_ = d.Close() // it has neither disk nor network
	d.cluster.mu.Lock()
	d.off = off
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
	case d.off:
		return nil, errDisconnected
	case m.reachable == nil:
		return nil, errSiloDown
	}

	d.conn = &lossy{Conn: m.reachable.EdgePipeWith(d.who()), losesAnswers: &d.losesAnswers}
	d.to = m
	return d.conn, nil
}

// who returns the login of the device.
func (d *Device) who() func(*http.Request) (string, error) {
	if d.cluster.claims == nil {
		return func(*http.Request) (string, error) { return d.principal, nil }
	}

	return silo.WithClaims(func(*http.Request) (string, grains.Claims, error) {
		return d.principal, d.cluster.claims(d.principal), nil
	})
}

// cut ends the connection. The caller holds cluster.mu.
func (d *Device) cut() {
	if d.conn != nil {
		_ = d.conn.Close() // a pipe has no error
	}
}

// lossy is a device's end of a connection. It drops what it reads while losesAnswers is set, or after Close.
type lossy struct {
	session.Conn
	losesAnswers *atomic.Bool
	closed       atomic.Bool
}

func (l *lossy) Read(ctx context.Context) ([]byte, error) {
	for {
		if frame, err := l.Conn.Read(ctx); err != nil || !l.losesAnswers.Load() && !l.closed.Load() {
			return frame, err
		}
	}
}

func (l *lossy) Close() error {
	l.closed.Store(true)
	return l.Conn.Close()
}

// hangUp ends the connections of devices to a silo, and refuses new ones.
func (c *Cluster) hangUp(m *member) {
	c.mu.Lock()
	defer c.mu.Unlock()

	m.reachable = nil
	for _, d := range c.devices {
		if d.to == m {
			d.cut()
		}
	}
}

func (c *Cluster) closeDevices() {
	c.mu.Lock()
	all := c.devices
	c.mu.Unlock()

	for _, d := range all {
		if d.Node == nil { // it did not open
			continue
		}

		if err := d.Close(); err != nil {
			c.t.Errorf("closing the device of %q: %v", d.principal, err)
		}
	}
}
