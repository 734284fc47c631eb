package actor

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// named is an Identity that refuses a silo which says "old".
type named struct {
	Introduction
	told chan string // what others refused this one for; capacity 1
}

func called(cluster, store, run string) *named {
	return &named{Introduction{cluster, store, []byte(run)}, make(chan string, 1)}
}

func (n *named) Introduce() Introduction { return n.Introduction }

func (n *named) Meet(other Introduction) ([]byte, error) {
	if string(other.Run) == "old" {
		return []byte("newer"), errors.New("an old copy")
	}
	return nil, nil
}

func (n *named) Refused(why []byte) error {
	n.told <- string(why)
	return errors.New("this one is an old copy")
}

// An address names nobody: who is of another cluster, or of a directory that went back in time, is told so and sent
// nothing, over TCP and in memory.
func TestSilosKnowEachOtherByName(t *testing.T) {
	t.Parallel()
	for _, network := range []*Network{nil, {}} {
		start := func(i Identity) *Node {
			cfg := Config{Silo: i != nil, Identity: i, Network: network}
			if network == nil {
				cfg.Addr = "127.0.0.1:0"
			}

			n, err := Start(cfg)
			require.NoError(t, err)
			t.Cleanup(func() { _ = n.Stop(t.Context()) })
			testServices(n)

			return n
		}

		a := start(called("x", "a", "1"))
		b := start(called("x", "b", "1"))
		fresh := start(called("", "c", "1"))
		foreign := start(called("y", "d", "1"))
		ask := func(from, to *Node, store string) error {
			_, err := from.RequestPeer(t.Context(), Peer{Addr: to.Addr(), Silo: true, Store: store}, echo, nil)
			return err
		}
		require.NoError(t, ask(a, b, "b"))
		require.NoError(t, ask(a, b, ""))
		require.NoError(t, ask(fresh, b, ""), "it may join")

		for _, err := range []error{ask(a, b, "c"), ask(a, foreign, ""), ask(foreign, b, "")} {
			require.ErrorAs(t, err, new(*Foreign))
			require.ErrorIs(t, err, ErrNotExecuted)
		}

		old := called("x", "b", "old")
		require.ErrorContains(t, ask(start(old), a, ""), "this one is an old copy")
		require.Equal(t, "newer", <-old.told)
		require.ErrorAs(t, ask(a, start(called("x", "b", "old")), ""), new(*Foreign))

		// A client keeps to the cluster that it found.
		client := start(nil)
		require.NoError(t, ask(client, a, ""))
		client.Belong(a.Addr())
		require.NoError(t, ask(client, b, ""))
		require.ErrorAs(t, ask(client, foreign, ""), new(*Foreign))
	}
}

// Who passes on what silos say to each other is none of them: neither by having been dialled in place of another, nor
// with a certificate of the same CA.
func TestProofsAreNotPassedOn(t *testing.T) {
	t.Parallel()
	ca := authority(t)
	for what, files := range map[string][2]TLS{"plain": {}, "secure": {issue(t, ca, "a", DefaultSiloName), issue(t, ca, "b", DefaultSiloName)}} {
		target, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		defer target.Close()

		acceptor := guardOf(t, Config{Silo: true, Secret: "s", TLS: files[1], Advertise: target.Addr().String()})
		result := make(chan error, 1)
		go func() {
			conn, err := target.Accept()
			if err == nil {
				_, _, _, err = acceptor.accept(conn)
				_ = conn.Close()
			}

			result <- err
		}()

		between, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		defer between.Close()

		middle := guardOf(t, Config{Silo: true, TLS: files[1]})
		go func() { // with TLS it ends both sessions itself, and passes on what is inside
			near, err := between.Accept()
			if err != nil {
				return
			}

			far, err := net.Dial("tcp", target.Addr().String())
			if err != nil {
				return
			}

			near, far = middle.unwrap(near, far)
			go func() {
				_, _ = io.Copy(far, near)
				_ = far.Close()
			}()

			_, _ = io.Copy(near, far)
			_ = near.Close()
		}()

		conn, err := net.Dial("tcp", between.Addr().String())
		require.NoError(t, err)
		defer conn.Close()

		dialler := guardOf(t, Config{Silo: true, Secret: "s", TLS: files[0]})
		_, _, err = dialler.dial(conn, byte(Calls), destination{addr: between.Addr().String()}, time.Now().Add(3*time.Second))
		require.ErrorAs(t, err, new(*Foreign), what)
		require.ErrorAs(t, <-result, new(*Foreign), what)
	}
}

// unwrap ends the TLS of both connections, where there is any.
func (g *Guard) unwrap(near, far net.Conn) (net.Conn, net.Conn) {
	if g.certificates == nil {
		return near, far
	}
	return tls.Server(near, g.certificates.config()), tls.Client(far, g.certificates.config())
}

// A silo that is dialled by another name than its own says which that is, and is reached there.
func TestSilosAreReachedByOtherNames(t *testing.T) {
	t.Parallel()

	start := func(cfg Config) *Node {
		cfg.Silo = true
		cfg.Secret = "s"
		n, err := Start(cfg)
		require.NoError(t, err)
		t.Cleanup(func() { _ = n.Stop(t.Context()) })
		testServices(n)

		return n
	}

	a := start(Config{Addr: "127.0.0.1:0"})
	b := start(Config{Addr: "127.0.0.1:0"})
	proxy, err := net.Listen("tcp", "127.0.0.1:0") // a load balancer
	require.NoError(t, err)
	defer proxy.Close()

	go func() {
		for {
			near, err := proxy.Accept()
			if err != nil {
				return
			}

			far, err := net.Dial("tcp", b.Addr())
			if err != nil {
				return
			}

			go func() {
				_, _ = io.Copy(far, near)
				_ = far.Close()
			}()

			go func() {
				_, _ = io.Copy(near, far)
				_ = near.Close()
			}()
		}
	}()

	_, err = a.RequestPeer(t.Context(), Peer{Addr: proxy.Addr().String(), Silo: true}, echo, nil)
	require.NoError(t, err)
}

// firstRelease is a node of the first release, as it begins connections.
type firstRelease struct {
	role   byte
	secret string
}

func (f firstRelease) proof(by string, channel, dialler, acceptor byte, nonces ...[]byte) []byte {
	h := hmac.New(sha256.New, []byte(f.secret))
	h.Write([]byte("martinelli " + by))
	h.Write([]byte{0, channel, dialler, acceptor})

	for _, n := range nonces {
		h.Write(n)
	}

	return h.Sum(nil)
}

func (f firstRelease) dial(c net.Conn) (proof []byte, ok bool) { return f.dialOn(c, 1) }

func (f firstRelease) dialOn(c net.Conn, channel byte) (proof []byte, ok bool) {
	nonce := make([]byte, 16)
	_, _ = rand.Read(nonce)
	_, _ = c.Write(append(append([]byte("martinelli\x02"), channel, f.role), nonce...))
	answer, last := make([]byte, 18), make([]byte, 33)
	if _, err := io.ReadFull(c, answer); err != nil || answer[0] != 1 {
		return nil, false
	}

	_, _ = c.Write(f.proof("dialler", channel, f.role, answer[1], nonce, answer[2:]))
	_, err := io.ReadFull(c, last)
	return last[1:], err == nil && last[0] == 1 &&
		(f.role == 0 || hmac.Equal(last[1:], f.proof("acceptor", channel, f.role, answer[1], nonce, answer[2:])))
}

func (f firstRelease) accept(c net.Conn) bool {
	hello, proof := make([]byte, 29), make([]byte, 32)
	if _, err := io.ReadFull(c, hello); err != nil || string(hello[:11]) != "martinelli\x02" {
		return false
	}

	nonce := make([]byte, 16)
	_, _ = rand.Read(nonce)
	_, _ = c.Write(append([]byte{1, f.role}, nonce...))

	if _, err := io.ReadFull(c, proof); err != nil ||
		f.role == 1 && hello[12] == 1 && !hmac.Equal(proof, f.proof("dialler", hello[11], hello[12], f.role, hello[13:], nonce)) {
		return false
	}

	_, err := c.Write(append([]byte{1}, f.proof("acceptor", hello[11], hello[12], f.role, hello[13:], nonce)...))
	return err == nil
}

// Nodes of the first release are served, in their form. A silo that refuses such silos does not prove itself to them: somebody
// in between could have asked for that form.
func TestTheFirstReleaseIsServed(t *testing.T) {
	t.Parallel()
	for _, role := range []byte{roleClient, roleSilo} {
		old := firstRelease{role, "s"}
		silo := guardOf(t, Config{Silo: true, Secret: "s", Identity: called("x", "a", "1")})
		dial := func() error {
			near, far := net.Pipe()
			defer near.Close()

			go func() {
				if !old.accept(far) { // else it stays open: unlike a socket, a pipe whose other end is closed takes no deadline
					_ = far.Close()
				}
			}()

			_, peerID, err := silo.dial(near, byte(Calls), destination{}, time.Now().Add(3*time.Second))
			if err == nil {
				require.Equal(t, role == roleSilo, peerID.silo)
			}

			return err
		}
		require.NoError(t, dial())

		near, far := net.Pipe()
		go func() { _, _, _, _ = silo.accept(far) }()
		proof, ok := old.dial(near)
		require.True(t, ok)
		require.Len(t, proof, 32)

		silo.firstRelease = refuseFirst
		if role == roleClient {
			require.NoError(t, dial())
		} else {
			require.ErrorIs(t, dial(), errFirst)
		}
	}
}

var errFirst = errors.New("it is too old")

func refuseFirst(string) error { return errFirst }

func TestASiloOfTheFirstReleaseIsKeptFromTheLogs(t *testing.T) {
	t.Parallel()

	silo := guardOf(t, Config{Silo: true, Secret: "s", FirstRelease: refuseFirst})
	near, far := net.Pipe()
	defer near.Close()

	go firstRelease{roleSilo, "s"}.dialOn(near, logChannel)
	_, err := silo.Accept(far)
	require.ErrorIs(t, err, errFirst)
}

// A command of the first release proves that it knows the secret, and is answered by a silo that refuses silos of that release.
func TestOperatorsOfTheFirstReleaseAreAnswered(t *testing.T) {
	t.Parallel()

	silo := overTCP(t, Config{Silo: true, Secret: "s", FirstRelease: refuseFirst})
	testServices(silo)
	back, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer back.Close()

	conn, err := net.Dial("tcp", silo.Addr())
	require.NoError(t, err)
	defer conn.Close()

	old := firstRelease{roleSilo, "s"}
	_, ok := old.dial(conn)
	require.True(t, ok)

	_, err = conn.Write(asFrame(&Envelope{Codec: envelopeVersion, Kind: Kind_KIND_REQUEST, Id: 1, Service: uint32(echo), Sender: back.Addr().String()}))
	require.NoError(t, err)
	answer, err := back.Accept()
	require.NoError(t, err)
	defer answer.Close()

	_ = answer.SetDeadline(time.Now().Add(3 * time.Second))
	require.True(t, old.accept(answer))
}

// Clients get nothing from which a secret could be guessed.
func TestClientsGetNoProof(t *testing.T) {
	t.Parallel()
	silo := guardOf(t, Config{Silo: true, Secret: "s"})
	said := transcript{diallersNonce: make([]byte, 16), acceptorsNonce: make([]byte, 16)}
	require.NotEqual(t, silo.proof("acceptor", said, false), silo.proof("acceptor", said, false))
	require.Equal(t, silo.proof("acceptor", said, true), silo.proof("acceptor", said, true))
}

// Connections that never say who they are keep no silo out, and those of one host leave room to others.
func TestSilentConnectionsKeepNobodyOut(t *testing.T) {
	t.Parallel()

	silo := guardOf(t, Config{Silo: true, Connections: 8})
	for range minHandshakes / 2 {
		_, err := silo.handshakes.enter("10.0.0.1:1", 0)
		require.NoError(t, err)
	}

	_, err := silo.handshakes.enter("10.0.0.1:2", 0)
	require.ErrorAs(t, err, new(*LimitReached))

	for range 8 {
		s := shake(t, guardOf(t, Config{Silo: true}), silo)
		require.NoError(t, errors.Join(s.dial, s.accept))
	}

	require.Equal(t, minHandshakes/2, silo.handshakes.active)
}

// Clients behind one address that come at once are all let in, some a little later.
func TestManyConnectionsOfOneHostAtOnce(t *testing.T) {
	t.Parallel()

	p := &handshakeLimiter{limit: 4, maxWaiting: 100}
	var begun sync.WaitGroup
	refused := atomic.Int32{}
	most := atomic.Int32{}
	now := atomic.Int32{}
	for range 50 {
		begun.Go(func() {
			leave, err := p.enter("10.0.0.1:1", time.Minute)
			if err != nil {
				refused.Add(1)
				return
			}

			if n := now.Add(1); n > most.Load() {
				most.Store(n)
			}

			runtime.Gosched()
			now.Add(-1)
			leave()
		})
	}

	begun.Wait()
	require.Zero(t, refused.Load())
	require.LessOrEqual(t, most.Load(), int32(2))
	require.Zero(t, p.active)
	require.Empty(t, p.activeByHost)
	require.Empty(t, p.waitingByHost)

	// One that says nothing keeps its room; one that waits for that room is refused in the end, and leaves no trace.
	for range 2 {
		_, err := p.enter("10.0.0.1:1", 0)
		require.NoError(t, err)
	}

	_, err := p.enter("10.0.0.1:1", time.Millisecond)
	require.ErrorAs(t, err, new(*LimitReached))
	require.Empty(t, p.waiting)

	_, err = p.enter("10.0.0.2:1", 0)
	require.NoError(t, err)
}

// A silo stops when it is told that it is an old copy. So it trusts that refusal only from a node that knows the secret.
func TestStrangersCannotEndASilo(t *testing.T) {
	t.Parallel()

	self := called("x", "a", "1")
	silo := guardOf(t, Config{Silo: true, Secret: "s", Identity: self})
	near, far := net.Pipe()
	go func() {
		_, _ = io.ReadFull(far, make([]byte, len(protocolMagic)+2+nonceSize))
		welcome := make([]byte, 2+nonceSize)
		welcome[0], welcome[1] = codeAccepted, roleSilo
		newNonce(welcome[2:])
		_, _ = far.Write(welcome)
		_, _ = readLengthPrefixed(far)
		_, _ = io.ReadFull(far, make([]byte, sha256.Size))
		_, _ = far.Write(append([]byte{codeOldCopy, 0, 5}, "newer"...))
		_, _ = far.Write(make([]byte, sha256.Size))
	}()

	_, _, err := silo.dial(near, byte(Calls), destination{}, time.Now().Add(3*time.Second))
	require.ErrorContains(t, err, "secret")
	require.Empty(t, self.told)
}
