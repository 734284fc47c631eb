package natskv_test

import (
	"context"
	"encoding/binary"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/state/natskv"
	"github.com/martinelli-go/martinelli/grains/statetest"
)

// delayed is a bucket whose writes may arrive after they have timed out.
type delayed struct {
	jetstream.KeyValue
	statetest.Delay
}

func (d *delayed) Create(ctx context.Context, key string, value []byte, _ ...jetstream.KVCreateOpt) (uint64, error) {
	if d.Holds(func() { _, _ = d.KeyValue.Create(context.Background(), key, value) }) {
		return 0, nats.ErrTimeout
	}
	return d.KeyValue.Create(ctx, key, value)
}

func (d *delayed) Update(ctx context.Context, key string, value []byte, revision uint64) (uint64, error) {
	if d.Holds(func() { _, _ = d.KeyValue.Update(context.Background(), key, value, revision) }) {
		return 0, nats.ErrTimeout
	}
	return d.KeyValue.Update(ctx, key, value, revision)
}

func (d *delayed) Purge(ctx context.Context, key string, o ...jetstream.KVDeleteOpt) error {
	if d.Holds(func() { _ = d.KeyValue.Purge(context.Background(), key, o...) }) {
		return nats.ErrTimeout
	}
	return d.KeyValue.Purge(ctx, key, o...)
}

func TestSavesThatArriveLate(t *testing.T) {
	t.Parallel()

	kv := &delayed{KeyValue: bucket(t, connect(t))}
	statetest.RunLate(t, natskv.New(kv), &kv.Delay)
	t.Run("forgetting", func(t *testing.T) {
		kv := &delayed{KeyValue: expiring(t, connect(t))}
		statetest.RunLate(t, statetest.Forgetting(natskv.New(kv).(state.Fencer)), &kv.Delay)
	})
}

// Only a record with a later token stops a suspended process of release 0.2. It may also save a segment that it has never loaded.
func TestTheLastReleaseStaysFenced(t *testing.T) {
	t.Parallel()
	const grain = "kdGVzdC5HcmFpbg.kYQ."
	for _, upgraded := range []bool{false, true} {
		kv := expiring(t, connect(t))
		_, err := kv.Put(t.Context(), grain+"1", []byte{1, 1, 'v'})
		require.NoError(t, err)
		by := state.Owner{Grain: statetest.ID("a"), Token: 2, Forget: upgraded}
		head := state.Field{Number: 1}
		found, err := natskv.New(kv).Load(t.Context(), by, []state.Field{head})
		require.NoError(t, err)

		by.Forget = true
		_, err = natskv.New(kv).Save(t.Context(), by, head, state.Record{Version: found[0].Version})
		require.NoError(t, err)
		_, err = natskv.New(kv).Load(t.Context(), by, []state.Field{{Number: 1 << 31}})
		require.NoError(t, err)

		for _, number := range []string{"1", "2147483648"} {
			e, err := kv.Get(t.Context(), grain+number)
			require.NoError(t, err)
			token, n := binary.Uvarint(e.Value()) // as that release reads it
			require.Equal(t, by.Token, token)
			require.Equal(t, []byte{0}, e.Value()[n:])
		}
	}
}
