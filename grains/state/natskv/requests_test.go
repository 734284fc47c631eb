package natskv_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/state/natskv"
)

// behavior is how the fake bucket handles a request. It calls serve if the request reaches the leader.
type behavior func(ctx context.Context, serve func() error) error

func served(_ context.Context, serve func() error) error { return serve() }

func noLeader(context.Context, func() error) error { return nats.ErrNoResponders }

func deadLeader(ctx context.Context, _ func() error) error {
	<-ctx.Done()
	return ctx.Err()
}

func answerLost(ctx context.Context, serve func() error) error {
	_ = serve()
	return deadLeader(ctx, nil)
}

// shaky is a bucket with one key. It applies behaviors to its next requests in order, and repeats the last one.
type shaky struct {
	jetstream.KeyValue
	now       stored
	behaviors []behavior
}

type stored struct {
	jetstream.KeyValueEntry
	value    []byte
	revision uint64
}

func (s stored) Value() []byte    { return s.value }
func (s stored) Revision() uint64 { return s.revision }

func (s *shaky) request(ctx context.Context, serve func() error) error {
	next := s.behaviors[0]
	if len(s.behaviors) > 1 {
		s.behaviors = s.behaviors[1:]
	}
	return next(ctx, serve)
}

func (s *shaky) Bucket() string { return "shaky" }

func (s *shaky) Status(context.Context) (jetstream.KeyValueStatus, error) { return lasting{}, nil }

// lasting is the status of a bucket whose markers stay.
type lasting struct{ jetstream.KeyValueStatus }

func (lasting) LimitMarkerTTL() time.Duration { return 0 }

func (s *shaky) Get(ctx context.Context, _ string) (e jetstream.KeyValueEntry, err error) {
	err = s.request(ctx, func() error {
		e = s.now
		if s.now.revision == 0 {
			return jetstream.ErrKeyNotFound
		}
		return nil
	})

	return e, err
}

func (s *shaky) Create(ctx context.Context, key string, value []byte, _ ...jetstream.KVCreateOpt) (uint64, error) {
	return s.Update(ctx, key, value, 0)
}

func (s *shaky) Update(ctx context.Context, _ string, value []byte, revision uint64) (uint64, error) {
	return revision + 1, s.request(ctx, func() error {
		if revision != s.now.revision {
			return &jetstream.APIError{ErrorCode: jetstream.JSErrCodeStreamWrongLastSequence}
		}
		s.now = stored{value: value, revision: revision + 1}
		return nil
	})
}

func TestLoadsAndSavesOutlastAnElection(t *testing.T) {
	t.Parallel()
	slow := func(ctx context.Context, serve func() error) error {
		err := serve()
		if !backoff.Sleep(ctx, 2200*time.Millisecond) {
			return ctx.Err()
		}
		return err
	}

	for name, behaviors := range map[string][]behavior{
		"no leader yet":             {noLeader, noLeader, served, noLeader, served},
		"a dead leader":             {deadLeader, served, deadLeader, served},
		"the first answer is lost":  {answerLost, noLeader, served},
		"the second answer is lost": {served, answerLost, noLeader, served},
		"a slow leader":             {slow},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				kv := &shaky{}
				p := natskv.New(kv)
				version := ""
				for _, value := range [][]byte{[]byte("first"), []byte("second"), {}, nil} {
					ctx, cancel := context.WithTimeout(t.Context(), 25*time.Second)
					defer cancel()

					before := kv.now.revision
					kv.behaviors = behaviors
					saved, err := p.Save(ctx, ownerOf(1), field, state.Record{Version: version, Value: value})
					require.NoError(t, err)
					require.Equal(t, before+1, kv.now.revision, "it is written once")

					kv.behaviors = []behavior{served}
					_, err = p.Save(ctx, ownerOf(1), field, state.Record{Version: saved, Value: value})
					require.NoError(t, err, "its version counts")
					kv.behaviors = behaviors
					all, err := p.Load(ctx, ownerOf(1), []state.Field{field})
					require.NoError(t, err)
					require.Equal(t, value, all[0].Value)

					version = all[0].Version
				}
			})
		})
	}
}

func TestARepeatedSaveOverwritesNobody(t *testing.T) {
	t.Parallel()
	for _, token := range []uint64{1, 2} {
		synctest.Test(t, func(t *testing.T) {
			kv := &shaky{behaviors: []behavior{served}}
			other := ownerOf(1)
			other.Token = token
			p := natskv.New(kv)
			version, err := p.Save(t.Context(), ownerOf(1), field, state.Record{Value: []byte("first")})
			require.NoError(t, err)

			overtaken := func(ctx context.Context, _ func() error) error {
				_, err := p.Save(ctx, other, field, state.Record{Version: version, Value: []byte("theirs")})
				require.NoError(t, err)
				return deadLeader(ctx, nil)
			}

			kv.behaviors = []behavior{overtaken, served}
			_, err = p.Save(t.Context(), ownerOf(1), field, state.Record{Version: version, Value: []byte("mine")})
			require.Error(t, err)
			require.NotErrorIs(t, err, state.ErrChanged, "nobody knows that it has changed nothing")
			require.Contains(t, string(kv.now.value), "theirs")
		})
	}
}

func TestALoadWithoutADeadlineGivesUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		_, err := natskv.New(&shaky{behaviors: []behavior{noLeader}}).Load(t.Context(), ownerOf(1), []state.Field{field})
		require.ErrorIs(t, err, nats.ErrNoResponders)
		require.Equal(t, 30*time.Second, time.Since(began))
	})
}
