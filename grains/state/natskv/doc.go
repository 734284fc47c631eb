// Package natskv stores the states of grains in a NATS JetStream key-value bucket.
//
//	states := natskv.Open(natskv.Config{Bucket: func(ctx context.Context) (jetstream.KeyValue, error) {
//		conn, err := nats.Connect("nats://10.0.0.5:4222")
//		…
//		js, err := jetstream.New(conn)
//		…
//		return js.CreateOrUpdateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "grains", Replicas: 3, LimitMarkerTTL: time.Minute})
//	}})
//	s, err := silo.Start(ctx, silo.Config{States: states, …})
//
// With LimitMarkerTTL, which requires NATS 2.11, the key of a field without a value is removed from the bucket after
// that time. A load of such a field then costs three writes. Without it the key stays. Restart the silos after you have
// set it. In any bucket a first save also reads and writes a record of its slot.
//
// The kind and the key of a grain may have about 2,800 bytes together; see [Config.MaxControlLine]. A grain with a longer name
// fails with grains.ErrTooLarge, unless the bucket already has a record of it.
//
// Loads and saves wait while the bucket has no leader, and retry unanswered requests, until their context ends, or for
// 30 seconds if it has no deadline.
//
// A save is as durable as the server makes it. By default NATS acknowledges a message before it is on disk: set
// sync_interval to always in the jetstream section of its configuration. Its max_payload must be larger than
// silo.Config.MaxMessage; both default to 1 MiB.
package natskv

// For maintainers
//
// Silos call a bucket (bucket.go), which opens the connection and passes each operation to the provider of that connection.
// natskv.go implements loads and saves, slots.go the removal of empty records, list.go listing, and requests.go the retries.
//
// Terms
//
//   - owner, token: the activation that loads and saves, and its fencing token. See state.Owner.
//   - revision: the number that NATS assigns to a write. A write can require the key's current revision (compare-and-swap).
//   - empty record: a record with a token and no value. It only fences earlier owners.
//   - marker: the tombstone that NATS keeps of a purged key, until the bucket's LimitMarkerTTL has passed.
//   - sentinel: a key that a listing writes, to learn the bucket's last revision.
//   - first save: a save of a field that has no value yet.
//   - field: one stored value of a grain. It has one key in the bucket.
//   - slot: a set of grains of one kind that all have the same token. It has a record of its own (slots.go).
//   - fence: to make the saves of owners with smaller tokens fail, with state.ErrFenced.
//   - state.Owner.Forget: allows purging empty records, once no silo's release needs those records.
