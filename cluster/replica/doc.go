// Package replica, which is internal, keeps the variables of a node equal to those of its neighbours: it sends new changes, and
// finds and repairs differences (anti-entropy). One Machine serves all variables that the node replicates.
// It is an engine, and not for applications: see docs/stability.md.
//
// Its host on a silo is package grains/variable/host. The host calls Machine.Step with one input at a time, carries the
// messages, and makes novelties durable. The machine has no I/O, clock or goroutine.
//
// A variable is an Object: opaque state that can join a delta, hash itself, and compute what another replica lacks. A join
// returns the novelty, the new part of that delta. Only novelties are forwarded, and never back to where they came from. An
// incoming delta is joined at once, but it is acknowledged, forwarded and shown to watchers only after the host has logged it.
//
// # Streams
//
// Each neighbour gets one stream of numbered novelties, in the order in which they became durable here, with acknowledgements,
// retransmission and a window that is limited in bytes. A stream is valid for one incarnation of either end. If the window
// overflows, its novelties are dropped and their variables are repaired instead. So a neighbour that does not answer costs a
// bounded amount of memory, and loses nothing.
//
// # Trees
//
// A novelty of a variable that has more than two replica peers travels along a broadcast tree (package tree), one for each root.
// The root is the node that wrote it, or that got it by a repair or from an older build. The root sends the payload to all
// its replica peers. Any other node sends it over its eager links, and a little later announces its id over the lazy ones.
//
// An announcement is a frame of the stream. Its payload stays in the sender's window, and the receiver acknowledges it only when
// it has logged the payload, whichever neighbour sent that. If no payload arrives, the receiver grafts a neighbour that has
// announced it. So an acknowledgement means the same on all links, and a wrong tree costs time or duplicates, but never loses a
// novelty.
//
// A payload carries the replica set hash of its root: a hash of the root and its replica peers. A node with the same hash knows
// that the root sends directly to all of that node's replica peers, as in a full mesh. So its links start out lazy. When all
// replica peers have acknowledged, the root declares the novelty stable, and no node announces it. A write then costs one payload
// and one control message for each other node, and their acknowledgements.
//
// If the root has not declared a novelty stable within half of Config.Retry, 250 ms by default, the others announce it to each
// other.
//
// Three replicas do not use a tree. It would save two small frames, cost two control messages, and make the detour around a
// broken link slower.
//
// Each message reports whether its sender supports trees. A neighbour that does not is sent payloads instead of announcements.
// Older builds skip that field, so trees do not require a new cluster format.
//
// # A replicated log
//
// Deltas that all nodes read from one log (Applied) need not be sent. Each node reports its position in that log in its
// acknowledgements. A delta is sent only to a neighbour that has not reached the delta's position a little later: a neighbour
// that lags, that has omitted the delta, or whose build does not report its position. A neighbour with such a build gets the
// delta at once, and the others after 250 ms. Deltas of that log for variables that not all nodes have are always sent. Under
// load, they are batched for up to 75 ms (tuning.Values.SpareTime).
//
// # Repair
//
// A pass compares all variables that two nodes share. Both keep a sum of state hashes for each kind, which each change updates.
// One side sends its sums, and the other answers with the kinds that differ, so idle nodes compare everything with one small
// message. Only the variables of the differing kinds are examined. The space of their keys' hashes is divided into ranges of
// about sixteen variables. One side sends the sums of the ranges' state hashes. The other answers with the keys and hashes of the
// ranges that differ, up to a limit, and with how far it got.
//
// Variables that differ are then repaired one by one. The first side sends their digests. The other answers each with the delta
// that the first side lacks, and with its own digest. The first side then puts the delta that the other lacks into its stream. A
// delta that is larger than a message is left to the host, which transfers it in chunks (Large). A repair leaves out deltas that
// are in flight. The comparison uses hashes of states, not versions or contexts, so it also finds removals. One side drives the
// whole exchange, and repeats each request until it is answered. The other side keeps no state for it.
//
// A pass begins when a neighbour has a new incarnation, and when the set of shared variables changes (Replaced). If only one kind
// has changed, the pass covers only that kind. A periodic pass, once per Config.AntiEntropy, is the safety net.
//
// Both ends make a pass when they connect. The node with the lower id starts at once. The other starts when the first reports
// that it is done, and so usually finds nothing.
//
// # Terms
//
//   - A peer is a neighbour: another node that this one replicates with, not the glossary's device. The replica peers of a
//     variable are the neighbours that hold it too.
//   - A novelty is the part of a delta that was new to a state. A stream is the ordered sequence of frames to one neighbour.
//   - "The log" is the host's durable log of novelties (Log, Logged). The replicated log is the one that all nodes apply (Applied).
//   - A kind is a declared variable or family. An entry is the machine's record of one variable.
//   - A variable's id hash is the hash of its kind and key. Passes go through variables in that order (index.go).
//   - A frame is one numbered item of a stream: a novelty, an announcement or an end marker. An end marker is an empty frame,
//     which signals that the sender's pass or repair has ended. The window holds the frames that are not acknowledged (stream.go).
//   - A ticket is the sequence number of a Log effect. An incarnation hash is a hash of a node's id and incarnation.
//   - A broadcast is a delta that travels along a tree. A control message carries grafts, prunes, and the ids of stable
//     broadcasts (broadcast.go, graft.go).
//   - A novelty is redundant (Local.Spare) if the neighbours usually get it another way too, so that it may wait.
//   - The type logProgress is a node's position in the replicated log (applied.go).
//   - The replica set hash (replicaSetHash) is a hash of a root and its replica peers: see Trees.
//   - A dirty variable may differ from a neighbour's, and waits for a request that carries its digest (repair.go).
//   - A variable is unloaded while its object is not in memory, and the machine keeps only its key and hash (Machine.Rest).
//   - A digest is a short description of a state, from which another replica computes the delta that the state lacks.
//   - A bucket holds the variables in one of a pass's ranges of id hashes. An index is a list of buckets (index.go).
//   - An eager link gets payloads, and a lazy link gets announcements. A graft requests a payload and makes the link eager. A
//     prune makes it lazy. A broadcast is stable once its root has declared that all the root's replica peers have logged it.
//   - Machine.hooks lets tests switch off individual safety measures. Outside tests, every On() is false.
//
// # State that the files share
//
// A variable is added to the machine by Machine.Add, or by Config.Open when a message names it. It is removed by Evicted or
// Machine.Rest. Its entry is then marked as evicted: queues may still point to the entry, and must skip it. A state that nobody
// has written has the hash 0, and counts as absent in all comparisons.
//
// Each kind has a sum of state hashes for each neighbour. A variable is counted while its hash is in the sums of its replica peers.
// kind.uncounted is the number of the other variables, and the sums are valid only while it is 0. When Config.Shares may answer
// differently, the kind begins a new generation: its sums are cleared, and all its variables are uncounted until a pass visits
// them. Within a generation Config.Shares must not change, because entries cache their replica peers (kinds.go).
//
// A peer has these parts, which are reset for each incarnation of the neighbour:
//
//   - The stream to the neighbour has the id stream. Its window holds the frames base to next-1. Later streams have higher ids.
//   - The stream from the neighbour has the id inStream. The frames below expected are processed, and those below durable are
//     logged.
//   - pass is the comparison that this side drives. It puts the variables that differ into dirty.
//   - A dirty variable moves to a request in openRequests, until the answer arrives. It is in unrepaired if it cannot be repaired, or
//     if the neighbour's host is sending it in chunks. It is in transferring while this node's host sends it in chunks.
//
// Handlers call touch for the peers that may have something to send. Step ends by calling sendDue for each of those peers.
package replica
