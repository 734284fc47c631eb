package natskv_test

import (
	"context"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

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
