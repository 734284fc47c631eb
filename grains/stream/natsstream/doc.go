// Package natsstream stores the events of streams in NATS JetStream.
//
//	s, err := silo.Start(ctx, silo.Config{Streams: natsstream.New(natsstream.Config{URL: "nats://10.0.0.5:4222"}), …})
//
// Publish returns when the server has acknowledged the event. By default NATS does that before the message is on disk:
// set sync_interval to always in the jetstream section of its configuration.
//
// # Subjects and format
//
// Other programs can publish and read with any NATS client. The events of the declared stream "sales" are in a
// JetStream stream named streams_sales, which a silo creates when it first needs it. Publish on
//
//	streams.sales.KEY
//
// The key is percent-encoded: every byte except letters, digits, hyphens and underscores is written as % and two
// upper-case hex digits, and an empty key as a single %. If the event is a string or bytes, it is the message's data as
// it is. Other events are protobuf messages, which grainc -proto describes. The header Nats-Msg-Id holds the message ID, which is
// used for deduplication: if two events with the same message ID arrive within two minutes, only the first is stored, regardless
// of their keys. PublishOnce writes the name that it was given, a space and the key into that header, both encoded like keys.
// JetStream's acknowledgement contains the position.
//
// The server stores the event under streams.sales.PART.KEY, where PART is a number from 0 to 15 that it computes from
// the key. Read with a consumer, of streams.sales.*.KEY for example. The sequence number of a message is its position,
// until the cluster or the stream is restored. Positions then skip far ahead, so that none is used twice.
//
// If its caller is a client's session, PublishOnce writes a hash of the principal and the name. Silos also write the header
// Martinelli-Origin, which identifies the client or device that began the request, if any. The header Martinelli-Values has the
// publisher's request values (grains.Value), if any: a protobuf message in unpadded base64url, whose repeated field 1 holds a
// name (1) and a text (2).
//
// # Several clusters
//
// Clusters with the same [Config.Prefix] share their events. If a cluster uses a stream that another cluster has created, its
// siloctl status reports that for an hour. Silos refuse another cluster's stream if it takes the place of their own, for example
// because [Config.URL] now leads to different NATS servers.
//
// # Restores and lost events
//
// Positions never decrease. In a restored cluster, new events get positions far beyond any that the original can have issued. The
// same happens when NATS has an older copy of a stream than the cluster has seen: after a restore of NATS, or a crash that lost
// events. siloctl status names such a stream for an hour, with the positions that it lacks. Stop the silos while you restore
// NATS, or they will recreate the streams.
//
// Silos record the end of each stream every five seconds. If all of them are down while NATS loses only events from that
// interval, they notice it only for methods with //grain:subscribe, which record their newest event. The events of those seconds
// that NATS still has may then be redelivered, with new positions.
//
// # Connections and retries
//
// If a connection to NATS closes permanently, the package reconnects.
//
// A silo that retries publishing an event looks for it in the stream once NATS may have forgotten its message ID. If NATS
// remembered message IDs for as long as any outage, it would keep every message ID in memory.
//
// # Size
//
// Streams have no size limit by default. NATS reserves disk space for the full limit of each stream, and an upgrade
// must not expire events.
package natsstream

// For maintainers
//
// A silo opens one log (natsstream.go), directly or through package natsserver. The log appends (append.go, dedup.go), reads
// (read.go, stale_replica.go) and deletes (delete.go, deletion_record.go, holes.go). Information about a stream that NATS does not provide
// is kept in one record of the ledger, the stream's timeline (timeline.go).
//
// Three functions query the server. streamInfo returns the state of a stream, and creates the stream if it is missing. getMessage
// asks the stream's leader for one message. reconcile calls streamInfo, and also compares the result with the timeline, which it
// corrects if the stream has been rolled back.
//
// Terms
//
//   - log: the type that implements wire.EventLog, the interface through which a silo publishes and reads.
//   - sequence: the number that NATS assigns to a message of a stream.
//   - rolled back: describes a stream that lacks its newest events, because it was restored or its server has lost them.
//   - timeline: the ledger's record of a stream, with its shifts, its deletion record and a checkpoint.
//   - checkpoint: a sequence that a stream is known to have reached, and the time by which it had.
//   - position: the number that grains see. It is the sequence plus a shift.
//   - shift: an offset for all sequences from a given one on. It is added when a stream has been rolled back, so that no position
//     repeats.
//   - generation of a timeline: its field Turn, which increases with each new shift or loss. It is unrelated to the turns of
//     grains.
//   - window: the deduplication window, the time for which NATS remembers message IDs.
//   - hole: deleted sequences that follow an event that is kept.
//   - marker: an element of a read that is not an event. MarkPassed means that the query has no further event up to a position.
//     MarkExpired means that the events up to that position expired while the reader was behind, and MarkExpiredBefore that they
//     had expired before the reader began.
//   - deletion record: the part of a timeline that records which missing events were deleted, as opposed to expired.
//   - purge: the NATS request that deletes the messages of a subject.
//   - consumer: a cursor on the server, through which a reader gets messages. A pull is one request to it for a batch of
//     messages.
//   - unkeyed and keyed message ID: an event's ID alone, and its ID with its key (dedup.go).
//   - partition: one of the 16 sets into which a hash divides the keys of a stream.
//   - wire.Failing: tracks how long some work has been failing, for a health warning.
