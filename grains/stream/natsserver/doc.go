// Package natsserver stores the events of streams in the silos themselves, by embedding a NATS JetStream server in each
// silo.
//
//	silo.Run(ctx, silo.Config{Streams: natsserver.New(natsserver.Config{}), Grains: …, Listen: …, DataDir: …, Join: …})
//
// Configure it on all silos of a cluster. An event is on disk when Publish returns: on the only silo, on both of two
// silos, or on at least two of its three replicas if there are three silos or more. The servers can also store the
// durable state of grains: see [Server.States].
//
// A program that does not import this package does not compile the server.
//
// If a connection to the server closes permanently, the package reconnects.
//
// # Backups
//
// A backup of the cluster includes the events and the states. The silo that copies the states needs free disk space of
// their size, and has 50 minutes for that. Streams and consumers that other programs have made are left out.
//
// # Ports
//
// The server of a single silo uses no port. With several silos, the servers connect to each other on the silo's port plus two;
// the port in between is used by the cluster's Raft logs. They use the silos' TLS and Secret, and refuse the servers of other
// clusters. Without TLS the servers send a password derived from the Secret, which anyone who intercepts the network traffic can
// use.
//
// So leave three ports free for each silo of a machine. The servers name their cluster in the TLS handshake, even
// without certificates. If another cluster gets a silo's address, the servers refuse each other and log a failed
// handshake.
//
// The servers of several silos also open a loopback port each, and the last remaining server opens two more while it elects
// itself. Only the silo may connect to these. Other programs on the machine use [Config.Listen]. For programs on other machines,
// run servers of your own and use package natsstream.
//
// # When silos come and go
//
// When a second silo joins the first, the events move to the servers of both, and keep their positions. Publishing
// waits meanwhile, and the move needs as much free disk space as the events take. siloctl drain and remove refuse the
// first silo until the move has ended.
//
// The servers of further silos join by themselves. Only the first election needs every silo that is a member by then.
// With three silos or more, each event has three replicas.
//
// A silo that stops or dies keeps its events, and catches up when it returns. If it was the leader, publishing waits
// for an election, up to ten seconds after a crash or after a restart of all silos. Loads and saves of states wait too,
// until their context ends.
//
// In a scale-down, the servers that stay take over the replicas of streams and the Raft votes of the others. If they
// would otherwise be a minority, of the servers or of the replicas of a stream, the silos that stop wait for that. Otherwise it
// happens when a silo has been away for five minutes after a graceful shutdown. A silo that returns afterwards publishes and
// reads at once, and stores events again after at most six minutes.
//
// A silo that runs out of time for this handover logs a warning, and is not removed automatically when the time
// silo.Config.Forget has passed. Start it again if streams have stopped. With many events, drain one silo at a time, because a
// drain may take ten minutes for this. Nothing is handed over if fewer than three servers stay, or while the cluster has silos of
// release 0.5. Then drain and remove one silo at a time.
//
// After siloctl remove, the silo's server leaves the Raft group, and another silo gets replicas of its streams. If half of the
// servers or more are removed, the remaining servers resume once all of them are running. Other silos join after that. siloctl
// drain waits until the servers have adapted to the last change, and until each stream of that silo has a complete replica
// elsewhere. If it gives up, run the command again.
//
// # Zones
//
// If silos are in three zones or more, the three replicas of each stream, and of the states, are in different zones.
// siloctl status names each zone whose loss would stop streams. It does not count a replica that has been away or behind
// for ten seconds.
//
// Replicas move one at a time, while publishing continues: when silos get zones, when a zone is added or comes back, and right
// after a stream is created. NATS drops the old replica when the new one is complete. It also drops it if the new one stalls for
// some seconds, or its silo dies. The stream then has two complete replicas until that silo catches up or is removed. A replica
// on a silo without a zone does not move.
//
// The leader of a stream moves to silo.Config.LeaderZone, if the stream has a replica there.
//
// Beginning a read requires a quorum of all the servers. So if all silos have zones, and there are three zones or more, each zone
// has fewer voting servers than the others together. Its other silos run standby servers: they store no events, and publish and
// read through the rest. A server becomes a standby when its zone has had too many for a minute. A standby joins again when its
// zone may have another voting server, and NATS readmits it no sooner than five minutes after it has left.
//
// # Damaged and missing files
//
// If a stream cannot be opened, a single silo serves no streams, and its errors name the damaged directory. If a file
// is missing, the silo serves no streams, and names the file. On a full disk it may not notice a missing file.
//
// While a silo runs, it keeps a hard link to each file of events and states. After a crash it restores a missing file
// from there if it can. A file that may be inconsistent with the others is moved to a directory N.aside-…, which a
// warning names. The silo then fetches those events from the other servers.
//
// Copy the directory of a running or crashed silo with its hard links, or the copy is twice as large.
package natsserver

// For maintainers
//
// A silo calls Server.Open, and gets a supervisor (natsserver.go). The supervisor's goroutine reads from the ledger which servers
// should run, and starts or stops this silo's server (servers.go). On the silo whose server is the meta leader, the same
// goroutine removes servers and places replicas (maintain.go, zones.go). Once the server is ready, the supervisor passes appends
// and reads to package natsstream, and states to package natskv (states.go), both over in-process connections.
//
// The server set
//
// A serverSet (servers.go), called set in the code, is changed only by compare-and-swap, with a function called replace. Its field
// Servers lists the store ids. Three further fields name a silo while a change is in progress:
//
//   - From has the events in its directory of the previous epoch, and copies them to the new servers. Nobody publishes until it
//     has cleared From, and has set Moved so that all silos may remove the old directories.
//   - Joining has added itself to Servers, and may have no data yet. The leader clears the field when that server has caught up,
//     was removed, or has taken too long.
//   - Leaving was taken out of Servers to become a standby, but still has a vote. The leader removes the vote and clears the
//     field.
//
// Retiring and Retired name the servers of silos that leave in a scale-down (retire.go, handover.go).
//
// supervisor.site is the silo's information about itself and the cluster (wire.EventSite). supervisor.local is the running
// server, with the state that the supervisor's goroutine keeps about it. supervisor.serving is the same server while publishing
// may use it, and nil otherwise.
//
// Terms
//
//   - supervisor: the type that starts, monitors and restarts one silo's server.
//   - the log: the wire.EventLog through which a silo publishes and reads, unless a comment names a Raft log or the logger.
//   - server: the embedded NATS server of one silo. Its name is the silo's store id.
//   - standalone: describes a server that runs alone, without a NATS cluster.
//   - store: the store id of a silo. It identifies the silo's data directory, and does not change when the silo restarts.
//   - members: the addresses of the cluster's silos by store id, including silos that are down.
//   - staying: describes a silo that is running and is not leaving the cluster.
//   - departed: describes a silo that has shut down gracefully, and has been down for longer than a restart takes.
//   - to retire: to take the replicas and the vote away from a server whose silo is still a member.
//   - server set: the servers that store events and vote. The silos agree on it in the ledger.
//   - meta leader, or the leader: the leader of JetStream's meta group, the Raft group of all servers. Each stream also has a
//     Raft group and a leader of its own.
//   - epoch: a generation of the servers' directories. A standalone server and a NATS cluster use different directories, so the
//     events move to a new epoch when the set grows from one server or shrinks to one (move.go).
//   - standby: a non-voting server outside the set. It runs without JetStream, and forwards its silo's requests.
//   - current: describes a server or a replica that NATS reports as caught up with the leader of its Raft group.
//   - to admit: to add a server to the meta group. Only the meta leader can do that.
//   - route: a connection between two servers.
//   - bucket: the key-value bucket with the states of grains. NATS stores it as a stream.
//   - zone: a set of silos that may fail together.
//   - sequence: the number that NATS assigns to a message of a stream. A consumer reads messages in that order.
//   - marker: the tombstone that NATS keeps for a purged key of the bucket, until markerTTL has passed.
//   - block: a file N.blk with messages of a stream. Later messages are in blocks with greater numbers.
//   - Jsz: a server's report on JetStream. Its field Meta describes the meta group.
