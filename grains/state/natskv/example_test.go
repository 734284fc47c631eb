package natskv_test

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/martinelli-go/martinelli/grains/state/natskv"
)

// The states are in a bucket on three servers. With LimitMarkerTTL, the keys of cleared states leave it too.
func ExampleOpen() {
	states := natskv.Open(natskv.Config{Bucket: func(ctx context.Context) (bucket jetstream.KeyValue, err error) {
		conn, err := nats.Connect("nats://10.0.0.5:4222")
		if err != nil {
			return nil, err
		}

		defer func() {
			if err != nil {
				conn.Close() // the provider calls this function again
			}
		}()

		js, err := jetstream.New(conn)
		if err != nil {
			return nil, err
		}

		return js.CreateOrUpdateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "grains", Replicas: 3, LimitMarkerTTL: time.Minute})
	}})

	_ = states // the silo.Config.States of each silo
}
