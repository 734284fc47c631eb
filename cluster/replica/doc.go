// Package replica, which is internal, keeps the variables of a node equal to those of its neighbours: it sends what is
// new, and finds and repairs what differs. One Machine serves all variables that the node replicates.
// It is an engine, and not for applications: see docs/stability.md.
//
// Its host on a silo is package grains/variable/host. The host calls Machine.Step with one input at a time, carries the
// messages, and makes novelties durable. The machine has no I/O, clock or goroutine.
//
// A variable is an Object: opaque state that can join a delta, hash itself, and say what another replica lacks. A join
// returns the novelty, the new part of that delta. Only novelties travel on, and never back to where they came from. What
// arrives is joined at once, but it is acknowledged, forwarded and shown to watchers only after the host has logged it.
//
// # Streams
//
// To each neighbour there is one stream of numbered novelties, in the order in which they became durable
// here, with acknowledgement, retransmission and a window that is bounded in bytes. A stream is valid for
// one incarnation of either end. What overflows the window is dropped and its variables are repaired
// instead: a neighbour that does not answer costs a bounded amount of memory and loses nothing.
//
// # Trees
//
// A novelty of a variable that has more than two sharers travels along a broadcast tree (package tree), one for each root.
// The root is the node that wrote it, or that got it by a repair or from an older build. The root sends the payload to all
// its sharers. Any other node sends it over its eager links, and a little later announces its id over the lazy ones.
//
// An announcement is a frame of the stream. Its payload stays in the sender's window, and the receiver acknowledges it only
// when it has logged the payload, from whomever that came. If none comes, it grafts an announcer. So an acknowledgement means
// the same on all links, and a tree that is wrong costs time or duplicates but no novelty.
//
// A payload names the circle of its root: the root and its sharers. A node with the same circle knows that the root sends to
// all its own sharers, as on a full mesh. So its links begin lazy. When all have acknowledged, the root settles the novelty,
// and nobody announces it. A write then costs one payload and one note for each other node, and their acknowledgements.
//
// If the root has not settled a novelty within half of Config.Retry, 250 ms by default, the others announce it to each
// other.
//
// Three replicas make no tree. It would save two small frames, cost two notes, and make the way round a broken link
// slower.
//
// Each message says whether its sender knows trees. A neighbour that does not is sent payloads in place of announcements.
// Older builds skip that field, so trees need no format of the cluster.
//
// # A common log
//
// What all nodes take from one log (Applied) need not travel. Each node says in its acknowledgements how far it is in that
// log. A delta is sent only to a neighbour that has not reached its position a little later: one that lags, that has left
// it out, or whose build does not say how far it is. The last is sent it at once, the others after 250 ms. Deltas of that log
// for variables that not all nodes have are always sent. Under load they gather for up to 75 ms (tuning.Values.SpareTime).
//
// # Repair
//
// A pass compares all variables that two nodes share. Both keep a sum of state hashes for each kind, which a
// change brings up to date. One side sends its sums, and the other answers with the kinds that differ, so that
// nodes to which nothing happens compare all with one small message. Only the variables of those kinds are looked
// at. The space of their keys' hashes is cut into ranges of some sixteen variables; one side sends sums of state
// hashes, the other answers with the keys and hashes of the ranges that differ, up to a limit, and with how far it
// got. Variables that differ are then repaired one by one: the first side sends their digests, the other
// answers each with the delta that it has more and with its own digest, and what that lacks goes into the stream.
// A delta that is larger than a message is left to the host, which brings it in pieces (Large).
// A repair leaves out what is in flight. States' hashes decide, not versions or contexts, so removals are found, too.
// One side drives all of this, and repeats each question until it is answered. The other side keeps no state for it.
//
// A pass begins when a neighbour has a new incarnation, and when what is shared changes (Replaced). If only one kind has
// changed, the pass covers only that kind. A slow pass every Config.AntiEntropy is the safety net.
//
// Both ends make a pass when they meet: the one with the lower id at once, the other when the first says
// that it is done, and so usually finds nothing.
//
// # Terms
//
//   - A peer is a neighbour. The sharers of a variable are the neighbours that hold it too.
//   - A kind is a declared variable or family. An entry is the machine's record of one variable.
//   - The position of a variable is the hash of its kind and key. Passes go through variables in that order (index.go).
//   - A frame is one numbered item of a stream: a novelty, an announcement or a mark. A mark is an empty frame, which says
//     that the sender's pass or repair has ended. The window is the frames that are not acknowledged (stream.go).
//   - A ticket numbers a Log effect. A tag is a hash of a node's id and incarnation.
//   - News is a delta that travels along a tree. A note is a message that grafts, prunes or settles (spread.go, graft.go).
//   - A spare novelty is one that the neighbours usually get another way too, so it may wait.
//   - A node's reach is how far it is in the common log (applied.go).
//   - A dirty variable may differ from a neighbour's, and waits for a question: a message with its digest (repair.go).
//   - A node's standing is where it is in its two streams with a neighbour (underway.go).
//   - A variable rests while its object is out of memory, and the machine keeps only its key and hash (rest.go).
//   - A digest is a short description of a state, from which another replica computes the delta that the state lacks.
//   - A bucket is the variables in one of a pass's ranges of positions. An index is a list of buckets (index.go).
//   - An eager link gets payloads, and a lazy link announcements. A graft asks for a payload and makes the link eager.
//     A prune makes it lazy. To settle news is to say that all sharers of its root have logged it.
//   - Machine.hooks switch single safety measures off in tests. Otherwise every On() is false.
//
// # State that the files share
//
// A variable comes to the machine by Machine.Add, or by Config.Open when a message names it. It leaves by Evicted or
// Machine.Rest. Its entry is then gone: queues may still point to the entry, and must skip it. A state that nobody has
// written has the hash 0, and counts as absent in all comparisons.
//
// Each kind has a sum of state hashes for each neighbour. A variable is counted while its hash is in the sums of its sharers.
// kind.uncounted is the number of the other variables, and the sums are valid only while it is 0. When Config.Shares may answer
// differently, the kind begins a new generation: its sums are cleared, and all its variables are uncounted until a pass visits
// them. Within a generation Config.Shares must not change, because entries cache their sharers (kinds.go).
//
// A peer has these parts, which begin anew with each incarnation of the neighbour:
//
//   - The stream to the neighbour has the id stream. Its window holds the frames base to next-1. Later streams have higher ids.
//   - The stream from the neighbour has the id inStream. The frames below expected are taken, and those below durable are logged.
//   - pass is the comparison that this side drives. It puts the variables that differ into dirty.
//   - A dirty variable moves to a question in asked, until the answer comes. It is stuck if it cannot be repaired, or if the
//     neighbour's host is sending it in pieces. It is in bringing while this node's host sends it in pieces.
//
// Handlers touch the peers that may have something to send. Step ends by calling pump for each of those.
package replica
