// Package stream provides publish and subscribe. Both grains and clients can publish events and receive them.
//
//	var Sales = stream.By[ShopID](stream.Of[Sale]("sales"))
//
//	err := Sales.At(u, shop).Publish(ctx, sale)
//
//	//grain:subscribe Sales
//	func (r *report) OnSale(ctx context.Context, s Sale, at stream.Position) error
//
// A stream is declared as a package-level variable, which grainc lists in the generated function Shared. Events of one key are ordered.
// They are kept by the silos' Config.Streams: package natsserver runs NATS JetStream in the silos, and natsstream uses servers of
// your own. In-memory silos, such as those in tests, need no setting. They keep events indefinitely, unless they get a
// [NewMemoryWith]. A silo refuses to start with a setting that can never work.
//
// A grain whose method has the directive //grain:subscribe receives the events of its own key. A grain that wants the events of
// other keys, or to begin at a position that it has stored, calls [Subscribe]. Clients, and any other code that can wait for
// events, range over [Topic.Events].
//
// Delivery is at least once. An event may be redelivered, even after later ones. Positions increase, so a grain can
// skip duplicates by storing the last position:
//
//	if at <= r.last.Value && !stream.Retried(ctx) {
//		return nil
//	}
//
// An event that fails too often becomes a dead letter, which an administrator can retry. It may already have taken
// effect: see [Retried]. A key that fails or is slow holds up only itself.
//
// A subscribed grain runs with the origin and the request values (grains.Value) of the publisher, but without its
// grains.CallKey. The values are stored with the event, and deleted with it. Events that release 0.5 has stored or
// delivers have none.
//
// siloctl grains lists a stream as a kind, because its grains publish and read for clients.
//
// # Subscribed methods
//
// A method that fails gets 16 attempts, or as many as //grain:tries specifies. Retries use exponential backoff, from
// 0.1 seconds up to a minute, so 3 attempts take 0.3 seconds, 10 take 51 seconds, and 16 take about seven minutes. A
// panic, a timeout, a failed OnActivate and an unanswered call each count as an attempt. If silos join, stop or die
// during a slow attempt, the event may be redelivered.
//
// A dead letter has a copy of its event, so it outlasts the stream's MaxAge. If the limit of dead letters has been reached, the
// key waits.
//
// Events that are queued after the first event of their key are sent in one call, and each gets its own turn. If that call is
// not answered, the attempt counts against its first event, and all the events are redelivered one by one.
//
// Each method reads the stream in 16 partitions, each on one silo at a time. A partition has up to 1,024 events, or
// 8 MiB, in flight. In addition, about 500 keys of each partition may fail or be slow, fewer if keys are long. Beyond that
// the partition waits, and siloctl status reports it.
//
// If events expire before the method gets them, the silo logs an error, increments martinelli_stream_expired_total, and
// shows that in siloctl status for an hour. If the method only begins at a position that is older than all events, the
// silo logs a warning.
//
// # Sizes
//
// An event may be no larger than silo.Config.MaxMessage, and no larger than half of the stream's MaxBytes. With its
// ID, key and request values it must fit the max_payload of NATS: 1 MiB by default, and 8 MiB with natsserver. A
// transaction that commits before its silo has reached NATS assumes these sizes. If the event then turns out too large,
// it becomes a dead letter.
//
// An event over MaxMessage that another program has stored reaches grains, and its dead letter has no copy of it.
// Clients get grains.ErrTooLarge with its position.
//
// A reader prefetches 256 KiB, or a few events if they are larger.
//
// # Delivery
//
// A partition's events pass through a window, in which each key has a queue. A queue that fails or is slow leaves the window,
// keeps 64 KiB in memory, and reads the rest again by its key. The ledger has two records for each partition. One holds the
// position before which all events have been delivered; earlier releases read it too. The other holds the keys whose queues have
// left the window, and the counts of attempts, and exists only while there are any.
//
// Events that are queued after the first event of their key are sent in the same call, as a batch of up to 64 more events
// and 32 KiB. No event waits for a batch to fill. The grain's silo starts no further event of a batch after 10 ms
// (tuning.Values.SeriesTime). Its reply has the outcome of the last event that ran, and the number of events that succeeded
// before it. The sender keeps the rest, and next sends about twice as many events as the grain handled. Events are sent one by
// one if the method has //grain:tries 1, if they were in a batch that has failed, or if events of the key were deleted within
// the last minute. A deletion has that effect on one in 256 other keys too.
package stream

// For maintainers
//
// A provider (wire.EventLog, "the log" below) stores the events. Grains and silos use the log directly. Clients call a
// publisher grain, which uses the log for them (stream.go, kind.go). There are two ways to deliver events to grains:
//
//   - Subscribed methods. A deliverer (deliver.go) starts a partitionDelivery (partition.go) for each partition that its silo holds.
//     The partitionDelivery reads the partition, and calls the grains. A tracker (tracker.go) records which events are delivered,
//     and progress.go encodes that progress for the ledger.
//   - Subscribe. One goroutine reads one key, and runs each event in a turn of the grain (subscribe.go, attempts.go).
//
// At least once
//
// The progress in the ledger only ever covers events that have succeeded, have become dead letters, were deleted or have expired.
// It is written only afterwards, and the partition's next silo starts from it. So a crash causes redeliveries, but skips no
// event. A partition that moves first waits up to 30 seconds for its calls in flight, and writes its progress.
//
// Markers
//
// A read yields events and markers, both as a wire.Event; the field Mark has the kind of a marker, and is 0 in an event.
// MarkPassed means that the query has no further event up to the marker's position. MarkExpired means that the events up to that
// position expired while the reader was behind, and MarkExpiredBefore that they had expired before the reader began. MarkTooLarge
// replaces an event that does not fit in a message to a client. A query after wire.NoEvent reads from now on, and first gets a
// MarkPassed with the last position.
//
// Terms
//
//   - topic: the events of one key of a stream.
//   - partition: one of the 16 sets into which a hash divides the keys of a stream. The API calls it a [Part].
//   - marker: an element of a read that is not an event. See above, and wire.EventMark.
//   - ID of an event: the string by which the log deduplicates a repeated publish. PublishOnce calls it the name.
//   - window: the most recently read events of a partition, from the oldest one whose delivery the reader still waits for.
//   - queue: the undelivered events of one key, a keyQueue.
//   - evicted: describes a queue or key that was removed from the window because it fails or is slow. Its events are still
//     delivered, but the window no longer waits for them.
//   - spilled: describes a queue that keeps only some of its events in memory, and must read the others from the log again.
//   - progress: which events of a partition were delivered. The ledger has it in two records. The summary record names no keys, and
//     earlier releases read it too. The full record also has the evicted keys, and the counts of attempts.
//   - reader: the goroutine that reads a partition or a topic from the log.
//   - slot: a set of grain IDs that one silo serves at a time. Its fencing token increases when it moves to another silo.
//   - turn: one execution of a method or a timer in a grain.
//   - durable call: a call that a transaction stores, and that is made after the commit.
//   - origin: who began the request that published an event. The receiving method runs with that origin.
//   - wire.EventNotes: small records in the ledger, which are replaced by compare-and-swap.
//   - wire.Failing: tracks how long some work has been failing, for a health warning. Note(nil) ends the failure.
