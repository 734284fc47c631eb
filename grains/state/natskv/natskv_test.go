package natskv_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/state/natskv"
	"github.com/martinelli-go/martinelli/grains/statetest"
)

// bucket is one of a server in this process.
func bucket(t *testing.T, js jetstream.JetStream) jetstream.KeyValue {
	name := strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' {
			return r
		}
		return '-'
	}, t.Name())

	kv, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: name})
	require.NoError(t, err)
	return kv
}

// expiring is a bucket whose markers have got a limit.
func expiring(t *testing.T, js jetstream.JetStream) jetstream.KeyValue {
	kv, err := js.UpdateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: bucket(t, js).Bucket(), LimitMarkerTTL: time.Second})
	require.NoError(t, err)
	return kv
}

func connect(t *testing.T) jetstream.JetStream { return dial(t, broker(t, 0)) }

// broker starts a server whose max_control_line is line; 0 stands for the default.
func broker(t *testing.T, line int32) *server.Server {
	s, err := server.NewServer(&server.Options{
		Host: "127.0.0.1", Port: server.RANDOM_PORT, NoLog: true, NoSigs: true, JetStream: true, StoreDir: t.TempDir(), MaxPayload: 2 << 20,
		MaxControlLine: line,
	})
	require.NoError(t, err)
	go s.Start()
	t.Cleanup(func() {
		s.Shutdown()
		s.WaitForShutdown()
	})

	require.True(t, s.ReadyForConnections(10*time.Second))
	return s
}

func dial(t *testing.T, s *server.Server) jetstream.JetStream {
	conn, err := nats.Connect(s.ClientURL())
	require.NoError(t, err)
	t.Cleanup(conn.Close)
	js, err := jetstream.New(conn)
	require.NoError(t, err)
	return js
}

func TestProvider(t *testing.T) {
	t.Parallel()
	js := connect(t)
	statetest.Run(t, func(t *testing.T) state.Provider { return natskv.New(bucket(t, js)) })
}

func TestForgetting(t *testing.T) {
	t.Parallel()
	js := connect(t)
	statetest.RunForgetting(t, func(t *testing.T) state.Fencer { return natskv.New(expiring(t, js)).(state.Fencer) })
}

func TestForgettingWhereMarkersStay(t *testing.T) {
	t.Parallel()
	js := connect(t)
	statetest.Run(t, func(t *testing.T) state.Provider {
		return statetest.Forgetting(natskv.New(bucket(t, js)).(state.Fencer))
	})
}

func TestAClearedKeyLeavesTheStream(t *testing.T) {
	t.Parallel()

	js := connect(t)
	kv := expiring(t, js)
	p := statetest.Forgetting(natskv.New(kv).(state.Fencer))
	for size, clears := range []bool{false, true} {
		_, err := p.Load(t.Context(), ownerOf(size), []state.Field{field, {Number: 2}})
		require.NoError(t, err)
		version, err := p.Save(t.Context(), ownerOf(size), field, state.Record{Value: []byte("v")})
		require.NoError(t, err)
		if clears {
			_, err = p.Save(t.Context(), ownerOf(size), field, state.Record{Version: version})
			require.NoError(t, err)
		}
	}

	require.Eventually(t, func() bool {
		s, err := js.Stream(t.Context(), "KV_"+kv.Bucket())
		return err == nil && s.CachedInfo().State.Msgs == 2 // a value and its slot
	}, time.Minute, 50*time.Millisecond)

	all, err := p.Load(t.Context(), ownerOf(0), []state.Field{field})
	require.NoError(t, err)
	require.Equal(t, "v", string(all[0].Value))
}

func TestPing(t *testing.T) {
	t.Parallel()

	js := connect(t)
	kv := bucket(t, js)
	p := natskv.New(kv).(state.Pinger)
	require.NoError(t, p.Ping(t.Context()))
	require.NoError(t, js.DeleteKeyValue(t.Context(), kv.Bucket()))
	require.Error(t, p.Ping(t.Context()))
}

// A new cluster counts its owners from 1. The bucket of an older one refuses them, and says what to do.
func TestABucketOfAnotherCluster(t *testing.T) {
	t.Parallel()

	p := natskv.New(bucket(t, connect(t)))
	f := []state.Field{{Number: 1, Name: "n"}}
	_, err := p.Load(t.Context(), state.Owner{Grain: statetest.ID("a"), Token: 70}, f)
	require.NoError(t, err)
	_, err = p.Load(t.Context(), state.Owner{Grain: statetest.ID("a"), Token: 3}, f)
	require.ErrorIs(t, err, state.ErrFenced)
	require.ErrorContains(t, err, "another cluster has used the bucket: give this one an empty bucket")
}

// What this package has not written is refused, and stays.
func TestRecordsOfOthers(t *testing.T) {
	t.Parallel()

	kv := bucket(t, connect(t))
	p := natskv.New(kv)
	by := state.Owner{Grain: statetest.ID("a"), Token: 1}
	f := state.Field{Number: 1, Name: "n"}
	_, err := p.Load(t.Context(), by, []state.Field{f})
	require.NoError(t, err)

	keys, err := kv.Keys(t.Context())
	require.NoError(t, err)

	for _, stray := range []string{"", "\x01", "\x01\x02x", "\xff"} {
		_, err = kv.Put(t.Context(), keys[0], []byte(stray))
		require.NoError(t, err)
		_, err = p.Load(t.Context(), by, []state.Field{f})
		require.ErrorContains(t, err, "a record that this package has not written", "%q", stray)
	}
}

// The owner's next save fails at once, and the grain starts from scratch.
func TestKeysThatAnOperatorHasRemoved(t *testing.T) {
	t.Parallel()
	js := connect(t)
	for name, remove := range map[string]func(context.Context, jetstream.KeyValue, string) error{
		"deleted": func(ctx context.Context, kv jetstream.KeyValue, key string) error { return kv.Delete(ctx, key) },
		"purged":  func(ctx context.Context, kv jetstream.KeyValue, key string) error { return kv.Purge(ctx, key) },
		"without a marker": func(ctx context.Context, kv jetstream.KeyValue, _ string) error {
			s, err := js.Stream(ctx, "KV_"+kv.Bucket())
			if err != nil {
				return err
			}
			return s.Purge(ctx)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()

			kv := bucket(t, js)
			p := natskv.New(kv)
			by := state.Owner{Grain: statetest.ID("a"), Token: 1}
			f := state.Field{Number: 1, Name: "n"}
			version, err := p.Save(ctx, by, f, state.Record{Value: []byte("old")})
			require.NoError(t, err)

			keys, err := kv.Keys(ctx)
			require.NoError(t, err)
			require.NoError(t, remove(ctx, kv, keys[0]))
			_, err = p.Save(ctx, by, f, state.Record{Version: version, Value: []byte("late")})
			require.ErrorIs(t, err, state.ErrChanged)

			all, err := p.Load(ctx, by, []state.Field{f})
			require.NoError(t, err)
			require.Equal(t, []state.Record{{}}, all)

			require.NoError(t, remove(ctx, kv, keys[0]))
			_, err = p.Save(ctx, by, f, state.Record{Value: []byte("new")})
			require.NoError(t, err)
			all, err = p.Load(ctx, by, []state.Field{f})
			require.NoError(t, err)
			require.Equal(t, "new", string(all[0].Value))
		})
	}
}

func ownerOf(keyBytes int) state.Owner {
	return state.Owner{Grain: statetest.ID(strings.Repeat("k", keyBytes)), Token: 1}
}

var field = state.Field{Number: 1, Name: "n"}

func TestAKeyThatDoesNotFitDoesNoHarm(t *testing.T) {
	t.Parallel()

	js := connect(t)
	p := natskv.New(bucket(t, js))
	for size := 2700; size < 3100; size += 25 {
		_, err := p.Load(t.Context(), ownerOf(size), []state.Field{field})
		if size == 2700 || err == nil && size < 3000 {
			require.NoError(t, err)
			continue
		}

		require.ErrorIs(t, err, grains.ErrTooLarge, size)
		require.ErrorContains(t, err, "Use a shorter key")
	}

	_, err := p.Save(t.Context(), ownerOf(40_000), field, state.Record{Value: []byte("v")})
	require.ErrorIs(t, err, grains.ErrTooLarge)
	require.True(t, js.Conn().IsConnected())
}

func TestLongKeysThatAreStoredStayReadable(t *testing.T) {
	t.Parallel()
	kv := bucket(t, dial(t, broker(t, 16<<10)))
	configured := natskv.Open(natskv.Config{MaxControlLine: 16 << 10, Bucket: func(context.Context) (jetstream.KeyValue, error) { return kv, nil }})
	_, err := configured.Save(t.Context(), ownerOf(8000), field, state.Record{Value: []byte("old")})
	require.NoError(t, err)

	p := natskv.New(kv)
	all, err := p.Load(t.Context(), ownerOf(8000), []state.Field{field, {Number: 2}})
	require.NoError(t, err)
	require.Equal(t, "old", string(all[0].Value))
	_, err = p.Save(t.Context(), ownerOf(8000), field, state.Record{Version: all[0].Version, Value: []byte("new")})
	require.NoError(t, err)
	_, err = p.Load(t.Context(), ownerOf(8001), []state.Field{field})
	require.ErrorIs(t, err, grains.ErrTooLarge)
}

// The server takes shorter lines than the provider believes, and closes the connection that sends a long one.
func TestAConnectionThatHasClosedIsOpenedAgain(t *testing.T) {
	t.Parallel()

	s := broker(t, 1024)
	name := bucket(t, dial(t, s)).Bucket()
	opened := 0
	p := natskv.Open(natskv.Config{Bucket: func(ctx context.Context) (jetstream.KeyValue, error) {
		opened++
		return dial(t, s).KeyValue(ctx, name)
	}})

	_, err := p.Save(t.Context(), ownerOf(1), field, state.Record{Value: []byte("v")})
	require.NoError(t, err)
	_, err = p.Save(t.Context(), ownerOf(2000), field, state.Record{Value: []byte("v")})
	require.Error(t, err)

	all, err := p.Load(t.Context(), ownerOf(1), []state.Field{field})
	require.NoError(t, err)
	require.Equal(t, "v", string(all[0].Value))
	require.Equal(t, 2, opened)
}
