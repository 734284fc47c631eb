// Package stream lets grains and clients publish events, and grains and clients receive them.
//
//	var Sales = stream.By[ShopID](stream.Of[Sale]("sales"))
//
//	err := Sales.At(u, shop).Publish(ctx, sale)
//
//	//grain:subscribe Sales
//	func (r *report) OnSale(ctx context.Context, s Sale, at stream.Position) error
//
// A stream is declared as a package-level variable, for which grainc writes an entry of Shared. Events of one key are
// ordered. They are kept by the silos' Config.Streams: package natsserver runs NATS JetStream in the silos, and
// natsstream uses servers of your own. Silos in memory, as those of tests, need no setting. They keep events for good,
// unless they get a [NewMemoryWith]. A silo refuses to start with a setting that can never work.
//
// A grain whose method has the directive //grain:subscribe receives the events of its own key. A grain that wants those
// of other keys, or to begin at a position that it has stored, calls [Subscribe]. Clients, and whoever waits for
// events anyway, range over [Topic.Events].
//
// An event is delivered at least once. It may come again, also after later ones. Positions grow, so a grain that keeps
// the last one drops what it has had:
//
//	if at <= r.last.Value && !stream.Retried(ctx) {
//		return nil
//	}
//
// An event that fails too often becomes a dead letter, which an administrator can retry. It may have had its effect
// before: see [Retried]. A key that fails or is slow holds up only itself.
//
// siloctl grains lists a stream as a kind, because its grains publish and read for clients.
//
// # Subscribed methods
//
// A method that fails is called 16 times, or as often as //grain:tries says. The pauses double from 0.1 seconds up to a
// minute, so 3 tries take 0.3 seconds, 10 take 51, and 16 about seven minutes. A panic, a timeout, a failed OnActivate
// and a call without an answer each count as a try. If silos join, stop or die during a slow try, the event may come
// again.
//
// A dead letter has a copy of its event, so it outlasts the stream's MaxAge. If there is no room for the letter, the
// key waits.
//
// Events that wait behind the first of their key travel in one call, and each has its own turn. If that call gets no
// answer, the try counts for its first event, and all come again one by one.
//
// Each method reads the stream in 16 parts, each on one silo at a time. A part has up to 1,024 events, or 8 MiB, on
// their way. Beside these, about 500 keys of each part may fail or be slow, fewer if keys are long. Beyond that the
// part waits, and siloctl status says so.
//
// If events expire before the method gets them, the silo logs an error, counts martinelli_stream_expired_total, and
// shows that in siloctl status for an hour. If the method only begins at a position that is older than all events, the
// silo logs a warning.
//
// # Sizes
//
// An event may have up to silo.Config.MaxMessage, and half of the stream's MaxBytes. With its name and key it must fit
// the max_payload of NATS: 1 MiB by default, and 8 MiB with natsserver. A block that commits before its silo has
// reached NATS assumes these values. If the event then turns out too large, it becomes a dead letter.
//
// An event over MaxMessage that another program has stored reaches grains, and its dead letter has no copy of it.
// Clients get grains.ErrTooLarge with its position.
//
// A reader takes 256 KiB ahead, or a few events if they are larger.
//
// # Delivery
//
// A part's events pass through a window, in which each key has a queue. A queue that fails or is slow leaves the
// window, keeps 64 KiB in memory, and reads the rest again by its key. The ledger has two records for each part. One is
// the position before which all is delivered, which earlier releases read too. The other has the keys that are behind
// and the counts of tries, while there are any.
//
// Events that wait behind the first of their key travel with it, as a series of up to 64 more events and 32 KiB. No
// event waits for a series to fill. The grain's silo begins no further event of a series after 10 ms
// (tuning.Values.SeriesTime). Its reply has the outcome of the last one that ran, and says how many have succeeded
// before it. The sender keeps the rest, and next sends about twice as many as were taken. Events go one by one if the
// method has //grain:tries 1, if they were in a series that has failed, or if events of the key were deleted within the
// last minute. A deletion has that effect on one in 256 other keys too.
package stream
