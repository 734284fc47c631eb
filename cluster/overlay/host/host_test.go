package host

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/certtest"
	"github.com/martinelli-go/martinelli/cluster/overlay"
)

const patience = 30 * time.Second

// watched is a node with its events.
type watched struct {
	*Node
	mu     sync.Mutex
	events []overlay.Event
}

// start starts a node with quick heartbeats, and a timeout that a busy machine does not reach.
func start(t *testing.T, cfg Config) *watched {
	t.Helper()

	w := &watched{}
	if cfg.Listen == "" && !cfg.Overlay.Client {
		cfg.Listen = "127.0.0.1:0"
	}
	if cfg.Overlay.Timeout == 0 {
		cfg.Overlay.Timeout = patience
	}

	cfg.Overlay.Heartbeat, cfg.Overlay.Retain, cfg.Logger = 50*time.Millisecond, 2*patience, slog.New(slog.DiscardHandler)
	if cfg.OnEvent == nil {
		cfg.OnEvent = func(e overlay.Event) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.events = append(w.events, e)
		}
	}

	var err error
	w.Node, err = Start(cfg)
	require.NoError(t, err)
	t.Cleanup(w.Stop)

	return w
}

func eventually(t *testing.T, what string, is func() bool) {
	t.Helper()
	require.Eventually(t, is, patience, 5*time.Millisecond, what)
}

func await[E overlay.Event](t *testing.T, w *watched, is func(E) bool) {
	t.Helper()
	eventually(t, fmt.Sprintf("%T at %v", *new(E), w.Self()), func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()

		return slices.ContainsFunc(w.events, func(e overlay.Event) bool {
			got, ok := e.(E)
			return ok && is(got)
		})
	})
}

func (w *watched) delivers(t *testing.T, payload []byte) {
	t.Helper()
	await(t, w, func(d overlay.Delivered) bool { return bytes.Equal(d.Payload, payload) })
}

func joined(t *testing.T, w *watched) error {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	return w.Joined(ctx)
}

func certificate(t *testing.T, dns string) TLS {
	ca, err := certtest.New(t.TempDir())
	require.NoError(t, err)
	cert, key, err := ca.Issue("node", dns)
	require.NoError(t, err)
	return TLS{Cert: cert, Key: key, CA: ca.File}
}

func TestEachMembershipOverTLS(t *testing.T) {
	t.Parallel()
	for _, m := range []overlay.Membership{overlay.HyParView, overlay.FullMesh, overlay.ClientServer, overlay.Static} {
		t.Run(m.String(), func(t *testing.T) {
			t.Parallel()
			g := overlay.GroupNamed("red")
			cfg := Config{Overlay: overlay.Config{Membership: m}, TLS: certificate(t, CertificateName)}
			nodes := []*watched{start(t, cfg)}
			cfg.Join = []string{nodes[0].Self().Addr}
			cfg.Groups = []overlay.Group{g}
			cfg.Overlay.Client = m == overlay.ClientServer // without a port
			for range 3 {
				nodes = append(nodes, start(t, cfg))
				require.NoError(t, joined(t, nodes[len(nodes)-1]))
			}
			require.NoError(t, nodes[3].Broadcast(overlay.Everybody, []byte("all")))
			require.NoError(t, nodes[2].Broadcast(g, []byte("red")))
			for i, n := range nodes {
				n.delivers(t, []byte("all"))
				if i > 0 {
					n.delivers(t, []byte("red"))
				}
			}
			require.Equal(t, 1, nodes[0].Stats().Delivered)

			last := nodes[3].Self()
			eventually(t, "a link", func() bool { return slices.Contains(nodes[0].Neighbours(overlay.Everybody), last) })
			require.NoError(t, nodes[0].Send(last, []byte("hello")))
			await(t, nodes[3], func(r overlay.Received) bool { return r.From == nodes[0].Self() && string(r.Payload) == "hello" })

			nodes[3].Stop()
			await(t, nodes[0], func(d overlay.Down) bool { return d == overlay.Down{Peer: last, Reason: overlay.Left} })
			require.ErrorIs(t, nodes[3].Broadcast(overlay.Everybody, nil), ErrStopped)

			// This comes last. A node that stops has a second to say so, which large packets in its queue can use up.
			large := bytes.Repeat([]byte("x"), overlay.MaxPayload)
			require.NoError(t, nodes[2].Broadcast(overlay.Everybody, large))
			for _, n := range nodes[:3] {
				n.delivers(t, large)
			}
		})
	}
}

func TestContactUnderAnotherNameThatRestarts(t *testing.T) {
	t.Parallel()
	first := start(t, Config{})
	addr := first.Self().Addr
	_, port, _ := net.SplitHostPort(addr)
	other := start(t, Config{Join: []string{"localhost:" + port}})
	require.NoError(t, joined(t, other))
	require.Equal(t, []overlay.Peer{first.Self()}, other.Neighbours(overlay.Everybody))

	_, err := Start(Config{Listen: addr})
	require.ErrorIs(t, err, syscall.EADDRINUSE)

	require.NoError(t, first.Broadcast(overlay.Everybody, []byte("first run")))
	other.delivers(t, []byte("first run"))
	first.Stop()
	again := start(t, Config{Listen: addr, Join: []string{addr}})
	require.NoError(t, again.Broadcast(overlay.Everybody, []byte("second run")))
	other.delivers(t, []byte("second run"))
}

func TestLeaveAndJoinAgain(t *testing.T) {
	t.Parallel()

	a, b := start(t, Config{}), start(t, Config{})
	require.NoError(t, b.Join(overlay.Peer{Addr: a.Self().Addr}))
	require.NoError(t, joined(t, b))
	require.NoError(t, b.Leave())
	require.ErrorIs(t, b.Broadcast(overlay.Everybody, nil), overlay.ErrLeft)
	require.NoError(t, b.Join(a.Self()))
	require.NoError(t, b.Broadcast(overlay.Everybody, []byte("back")))

	a.delivers(t, []byte("back"))
}

func TestStrangersAreRefused(t *testing.T) {
	t.Parallel()

	ours := certificate(t, CertificateName)
	for reason, pair := range map[string][2]Config{
		"the same Name":     {{Name: "a"}, {Name: "b"}},
		"its membership is": {{}, {Overlay: overlay.Config{Membership: overlay.Static}}},
		"the same CA":       {{TLS: ours}, {TLS: certificate(t, CertificateName)}},
		"TLS failed":        {{}, {TLS: ours}},
	} {
		t.Run(reason, func(t *testing.T) {
			t.Parallel()

			there := start(t, pair[0])
			pair[1].Join = []string{there.Self().Addr}
			err := joined(t, start(t, pair[1]))
			require.ErrorAs(t, err, new(*Foreign))
			require.ErrorContains(t, err, reason)
			require.Empty(t, there.Neighbours(overlay.Everybody))
		})
	}

	t.Run("without TLS", func(t *testing.T) {
		_, _, err := start(t, Config{}).dial(t.Context(), start(t, Config{TLS: ours}).Self().Addr)
		require.ErrorContains(t, err, "only one of the two has TLS")
	})
}

// Each end checks the other, also if the other is content.
func TestEachEndChecksCertificates(t *testing.T) {
	t.Parallel()

	ca, err := certtest.New(t.TempDir())
	require.NoError(t, err)

	issue := func(name string, dns ...string) TLS {
		cert, key, err := ca.Issue(name, dns...)
		require.NoError(t, err)
		return TLS{Cert: cert, Key: key, CA: ca.File}
	}

	ours := issue("ours", CertificateName, "other.example")
	otherName := issue("other", "other.example")
	otherCA := certificate(t, CertificateName)
	otherName.Name = "other.example"
	otherCA.CA = ca.File
	member := start(t, Config{TLS: ours})

	meet := func(a, b *watched) error {
		socket, _, err := a.dial(t.Context(), b.Self().Addr)
		if err == nil {
			socket.Close()
		}
		return err
	}

	for _, files := range []TLS{otherName, otherCA} {
		stranger := start(t, Config{TLS: files})
		require.Error(t, meet(stranger, member))
		require.Error(t, meet(member, stranger))
	}

	// New files are used without a restart, and broken ones are not.
	renewed := start(t, Config{TLS: otherCA})
	for from, to := range map[string]string{ours.Cert: otherCA.Cert, ours.Key: otherCA.Key} {
		require.NoError(t, os.Rename(from, to))
	}

	require.NoError(t, meet(renewed, member))
	require.NoError(t, os.WriteFile(otherCA.Key, nil, 0o600))
	require.NoError(t, meet(renewed, member))
}

// None of these settings gets as far as a socket.
func TestWrongSettings(t *testing.T) {
	t.Parallel()

	const here = "127.0.0.1:0"
	for _, c := range []struct {
		field string
		cfg   Config
	}{
		{"Listen", Config{}},
		{"Listen", Config{Listen: "7100"}},
		{"TLS", Config{Listen: "192.0.2.1:7100"}},
		{"TLS", Config{Listen: here, Join: []string{"192.0.2.1:7100"}}},
		{"TLS", Config{Listen: here, Monitors: []string{"192.0.2.1:7100"}}},
		{"Advertise", Config{Listen: ":7100", TrustNetwork: true}},
		{"Advertise", Config{Listen: here, Advertise: here}},
		{"Join", Config{Listen: here, Join: []string{"127.0.0.1:1,127.0.0.1:2"}}},
		{"Client", Config{Overlay: overlay.Config{Client: true}}},
	} {
		var wrong *overlay.ConfigError
		require.ErrorAs(t, c.cfg.withDefaults().check(), &wrong, "%+v", c.cfg)
		require.Equal(t, c.field, wrong.Field, wrong)
	}

	require.NoError(t, Config{Listen: "192.0.2.1:7100", TrustNetwork: true}.withDefaults().check())
	_, err := Start(Config{Listen: here, TLS: certificate(t, "other.example")})
	require.ErrorContains(t, err, "without the DNS name "+CertificateName)

	_, err = Start(Config{Listen: here, TLS: TLS{Cert: "node.pem"}})
	require.ErrorAs(t, err, new(*overlay.ConfigError))
}

func TestBadPackets(t *testing.T) {
	t.Parallel()

	n := start(t, Config{})
	socket, err := net.Dial("tcp", n.Self().Addr)
	require.NoError(t, err)
	defer socket.Close()

	b := append(hello{peer: overlay.Peer{ID: 7}, incarnation: 1}.encode(), 2, 1, 0xff)
	_, err = socket.Write(binary.AppendUvarint(b, overlay.MaxPacket+1))
	require.NoError(t, err)
	socket.SetDeadline(time.Now().Add(patience))
	_, err = io.ReadAll(socket)
	require.NoError(t, err, "the node closes a connection that announces too large a packet")
	require.Equal(t, 1, n.Stats().Malformed)
	require.NoError(t, joined(t, start(t, Config{Join: []string{n.Self().Addr}})))
}

func TestUnusedConnectionsEnd(t *testing.T) {
	t.Parallel()

	cfg := Config{Overlay: overlay.Config{Timeout: 200 * time.Millisecond}}
	a, b := start(t, cfg), start(t, Config{})
	require.NoError(t, a.Send(overlay.Peer{Addr: b.Self().Addr}, []byte("once")))
	await(t, b, func(overlay.Received) bool { return true })

	for _, w := range []*watched{a, b} {
		eventually(t, "no connection", func() bool {
			w.Node.mu.Lock()
			defer w.Node.mu.Unlock()
			return len(w.conns)+len(w.routes)+w.queued == 0
		})
	}
}

func TestSlowHandlerHoldsBroadcastsBack(t *testing.T) {
	t.Parallel()

	release := make(chan struct{})
	n := start(t, Config{Overlay: overlay.Config{RetainBytes: 1 << 30}, OnEvent: func(overlay.Event) { <-release }})
	var err error
	for i := 0; err == nil && i < 20; i++ {
		err = n.Broadcast(overlay.Everybody, make([]byte, overlay.MaxPayload))
	}

	close(release)
	require.ErrorIs(t, err, overlay.ErrBusy)
	eventually(t, "room", func() bool { return n.Broadcast(overlay.Everybody, nil) == nil })
}

func TestMonitorJoinsWhatIsApart(t *testing.T) {
	t.Parallel()

	monitor := start(t, Config{Overlay: overlay.Config{Monitor: &overlay.MonitorConfig{}}})
	lone := start(t, Config{Monitors: []string{monitor.Self().Addr}})
	require.NoError(t, joined(t, lone))
	await(t, monitor, func(a overlay.Alert) bool { return a.Trouble == overlay.Isolated && a.Ended })
	require.InDelta(t, time.Now().Unix(), monitor.Snapshots()[0].At.Seconds(), 600)
}
