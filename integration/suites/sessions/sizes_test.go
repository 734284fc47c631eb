package sessions

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/bank"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func TestKeysOfClientsAreBounded(t *testing.T) {
	t.Parallel()

	var longest atomic.Int64
	network := silo.NewNetwork()
	f := startOn(t, network, 2, silo.Config{MaxKey: 5000, Authorize: func(_ context.Context, c grains.Call) error {
		longest.Store(max(longest.Load(), int64(len(c.Grain.Key()))))
		return nil
	}})

	listening, err := cluster.Connect(f.ctx, cluster.Config{Silos: "silo-0:7000", Network: network.Messages, Grains: shared(), Logger: quiet})
	require.NoError(t, err)
	defer listening.Close()

	balance := func(c grains.Caller, size int) error {
		_, err := bank.GetAccount(c, bank.AccountID(strings.Repeat("k", size))).Balance(f.ctx)
		return err
	}

	for name, c := range map[string]grains.Caller{"a session": f.connect("ann", f.urls[0]), "a client with a port": listening} {
		require.NoError(t, balance(c, 5000), name)
		err := balance(c, 5001)
		require.ErrorIs(t, err, grains.ErrTooLarge, name)
		require.ErrorIs(t, err, grains.ErrNotExecuted, name)
		require.ErrorContains(t, err, "MaxKey", name)
	}

	require.EqualValues(t, 5000, longest.Load(), "the hook has seen a key that is too long")
	for _, s := range f.silos {
		require.NoError(t, balance(s, 50_000), "silos reach what is stored under any key")
	}

	_, err = f.bare("ann", f.urls[0]).ask(session.ServiceCalls, protocol.Request{To: wire.NewID(strings.Repeat("k", 1<<20), "")})
	require.ErrorIs(t, err, wire.ErrDecode)
	require.Less(t, len(err.Error()), 500)
}

// alone runs a test with one silo, in simulated time.
func alone(t *testing.T, config silo.Config, test func(*testing.T, *silo.Silo)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		config.Network, config.Memory, config.Advertise, config.Logger = silo.NewNetwork(), silo.NewMemory(), "silo:7000", quiet
		if config.Grains == nil {
			config.Grains = Grains(func(context.Context, string) {})
		}

		s, err := silo.Start(t.Context(), config)
		require.NoError(t, err)
		defer func() { assert.NoError(t, s.Stop(t.Context())) }()

		test(t, s)
	})
}

// muffled is a connection that reads nothing until open is closed.
type muffled struct {
	session.Conn
	open chan struct{}
}

func (m muffled) Read(ctx context.Context) ([]byte, error) {
	select {
	case <-m.open:
	case <-ctx.Done():
	}
	return m.Conn.Read(ctx)
}

// piped returns a session that has not started. It reads when open is closed.
func piped(t *testing.T, s *silo.Silo) (_ *session.Session, open chan struct{}) {
	conn := s.EdgePipe("ann")
	open = make(chan struct{})
	_, err := session.Greet(t.Context(), conn, session.Hello{})
	require.NoError(t, err)
	return session.New(muffled{conn, open}, session.Config{}), open
}

func TestMessagesThatNoDeviceSendsEndTheSession(t *testing.T) {
	push := func(changes, key int) device.Message {
		h := &commit.HandIn{Device: 1}
		id := wire.NewID("sessions.numbers", strings.Repeat("k", key))
		for n := range changes {
			opening := commit.Opening{Name: crdt.FirstOpening + crdt.Actor(n), Device: 1, Born: 1}
			h.Changes = append(h.Changes, commit.Change{Opening: opening, Variable: id, Number: 1})
		}

		return device.Message{HandIn: h}
	}

	fetch := func(wants, kind int) device.Message {
		f := &device.Fetch{Number: 1}
		for n := range wants {
			f.Wants = append(f.Wants, device.Want{Variable: wire.NewID(strings.Repeat("k", kind), fmt.Sprint(n))})
		}
		return device.Message{Fetch: f}
	}

	alone(t, silo.Config{}, func(t *testing.T, s *silo.Silo) {
		for name, c := range map[string]struct {
			message device.Message
			ends    string // empty if it is answered
		}{
			"the most changes":      {push(device.MaxChanges, 300), ""},
			"the longest name":      {push(1, 4096-len("sessions.numbers")), ""},
			"the most variables":    {fetch(device.MaxWants, 4000), ""},
			"too many changes":      {push(device.MaxChanges+1, 1), "more than 512 changes"},
			"a long key":            {push(1, 5000), "the name of a variable"},
			"a name for every one":  {push(device.MaxChanges, 4000), "those of a push"},
			"too many variables":    {fetch(device.MaxWants+1, 1), "more than 256 variables"},
			"a long kind":           {fetch(2, 5000), "the name of a variable"},
			"too many are released": {device.Message{Release: make([]wire.ID, 1000)}, "variables to release"},
		} {
			one, open := piped(t, s)
			answered := make(chan struct{}, 1)
			one.HandleNotify(session.ServiceSync, func([]byte) error {
				answered <- struct{}{}
				return nil
			})

			one.Start()
			close(open)
			require.NoError(t, one.Notify(t.Context(), session.ServiceSync, session.Changes, c.message.Append(nil)))

			select {
			case <-answered:
				assert.Empty(t, c.ends, name)
			case <-one.Context().Done():
				assert.NotEmpty(t, c.ends, name)
				assert.ErrorContains(t, context.Cause(one.Context()), c.ends, name)
			}

			one.Close(nil)
		}
	})
}

// askUnread sends a request many times at once, and reads nothing for two seconds. It returns how many answers the silo has made
// by then. All must arrive in the end.
func askUnread(t *testing.T, s *silo.Silo, service session.Service, r protocol.Request, times int, made *atomic.Int64) int {
	one, open := piped(t, s)
	defer one.Close(nil)

	var all sync.WaitGroup
	for range times {
		all.Go(func() {
			b, err := one.Request(t.Context(), service, session.Changes, r.Append(nil))
			if assert.NoError(t, err) {
				reply, err := protocol.DecodeReply(b)
				assert.NoError(t, err)
				assert.NoError(t, reply.Error)
				assert.Greater(t, len(reply.Body), largeAnswer/2)
			}
		})
	}

	synctest.Wait() // They leave together.
	before := made.Load()
	one.Start()
	<-time.After(2 * time.Second)
	unread := made.Load() - before
	close(open)
	all.Wait()

	return int(unread)
}

const largeAnswer = 512 << 10

// The room of a session is 16 MiB, which is 32 of these answers.
func TestReadsThatAreNotTakenAreNotMade(t *testing.T) {
	var made atomic.Int64
	counting := wire.Codec[string]{
		Append: func(b []byte, s string) []byte { return append(b, s...) },
		Decode: func(b []byte) (string, error) {
			made.Add(1)
			return string(b), nil
		}, // The guest's silo decodes each state once.
	}

	texts := variable.Set[string]("sessions.texts")
	alone(t, silo.Config{Grains: []grains.Kind{variable.SetKind(texts, counting)}}, func(t *testing.T, s *silo.Silo) {
		require.NoError(t, texts.On(s).Add(t.Context(), strings.Repeat("x", largeAnswer)))
		read := protocol.Request{Op: protocol.Read, To: wire.NewID("sessions.texts", "")}
		require.InDelta(t, 32, askUnread(t, s, session.ServiceVariables, read, 100, &made), 4)
	})
}

// poster is a grain whose results are large.
type poster struct{ wire.Grain }

func TestCallsWhoseLargeResultsAreNotTakenDoNotRun(t *testing.T) {
	var made atomic.Int64
	draw := &wire.Method[struct{}, string]{
		Number: 1, Name: "Draw", Args: wire.EmptyCodec, Result: wire.StringCodec[string](),
		Do: func(context.Context, any, struct{}) (string, error) {
			made.Add(1)
			return strings.Repeat("x", largeAnswer), nil
		},
	}

	kind := wire.NewKind("sessions.Poster", wire.KindOptions{}, func(*wire.Grain) *poster { return new(poster) }, draw)
	alone(t, silo.Config{Grains: []grains.Kind{kind}}, func(t *testing.T, s *silo.Silo) {
		call := protocol.Request{To: wire.NewID("sessions.Poster", "a"), Method: draw.Info()}
		require.Equal(t, 1, askUnread(t, s, session.ServiceCalls, call, 1, &made))
		require.InDelta(t, 32, askUnread(t, s, session.ServiceCalls, call, 100, &made), 4)
	})
}
