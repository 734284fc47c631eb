package device

import (
	"bytes"
	"errors"
	"slices"
	"sort"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Friends.Receive passes each message here, and Friends.step calls offer for each link. One offer is one message. If more is to
// come, the sender sets the message's field More, and waits for a message with Next set. A device does not queue data that it
// cannot use yet. Instead it sends another inventory later, and the friend offers the data again. Incoming statements go to
// friends_batch.go, and incoming units go to relay (friends_relay.go).
//
// See doc.go for the terms that this file uses.

// exchange runs the protocol between friends on each link. Both sides send a hello with their grants, and answer a hello with an
// inventory of what they have. Each side then offers the statements and the units that the other lacks and may read.
type exchange struct {
	*env
	ranges       *ranges
	cuts         *cuts
	visibleState *visibleState
	bases        *bases
	holds        *holds
	dueWork      *dueWork
	identity     *identity
	links        *linkSet
	shared       *sharedSet
	units        *unitIndex
	statements   *statements
	relay        *relay

	busyUntil map[string]int64 // by principal; see [Friends.Pause]
	sends     []FriendSend     // for [Friends.Take]
	ended     []PeerID         // for [Friends.Take]
}

// maxSignaturesPerMessage limits the signatures that a device has to verify for one message.
const maxSignaturesPerMessage = 64

func (x *exchange) take() (sends []FriendSend, ended []PeerID) {
	sends = x.sends
	ended = x.ended
	x.sends = nil
	x.ended = nil
	return sends, ended
}

// Meet registers a new connection. id must be new and must not be Silo. cert is the certificate whose possession the other side has
// proved. For a peer, cert is nil, and id is the id that was passed to Machine.Meet.
func (f *Friends) Meet(id PeerID, cert *grant.Certificate) { f.exchange.addLink(id, cert) }

// addLink implements [Friends.Meet].
func (x *exchange) addLink(id PeerID, cert *grant.Certificate) {
	l := &friendLink{id: id, peer: cert == nil}
	if cert != nil {
		l.certificate = *cert
	}

	x.links.add(l)
	x.dropExpiredCosts()
	x.sendHello(l)
}

// identityChanged stores the identity after a change of key, grants or revocation list. It drops the units of revoked authors and
// the signatures of local units, closes the links that are no longer allowed, and sends a new hello on the other links.
func (x *exchange) identityChanged() {
	x.identity.store()
	x.identity.decode()
	x.units.abandon(func(u *unit) bool { return !u.processed && x.identity.verifier.Revoked(u.Author) })
	x.units.unsign()
	x.endLinks()

	for _, l := range x.links.all {
		x.readHello(l)
		x.sendHello(l)
		x.answerHello(l)
	}

	x.out.wake()
}

// endLinks closes the connections that would not be accepted now.
func (x *exchange) endLinks() {
	now := x.clock.now()
	for _, l := range slices.Clone(x.links.all) {
		// Admits returns an error if the certificate is revoked or has expired.
		if !l.peer && (x.identity.validCredentials() == nil || x.identity.verifier.Admits(l.certificate, now) != nil) {
			x.ended = append(x.ended, l.id)
			x.links.remove(l.id)
		}
	}
}

// tick closes the links that have expired, and retries the statements that the other links have sent and that could not be applied
// yet. A batch that needed a check of group dependencies is retried only every retryTicks. tick sends a new inventory if the
// device has dropped data from that friend (l.needsInventory) and has made progress since (l.inventoryVersion), or if a change
// with a future timestamp is now due (l.inventoryTick).
func (x *exchange) tick() {
	x.endLinks()
	for _, l := range x.links.all {
		if l.lastCheckSize == 0 || x.dueWork.ticks%retryTicks == 0 {
			x.applyStatementBatch(l)
		}

		caughtUp := l.needsInventory && l.inventoryVersion != x.stateVersion() && x.dueWork.ticks%retryTicks == 0
		if caughtUp || l.inventoryTick != 0 && x.dueWork.ticks >= l.inventoryTick {
			x.sendInventory(l)
		}
	}
}

// stateVersion returns a counter that changes when the device may be able to use more data, because it has received something or
// holds another variable.
func (x *exchange) stateVersion() uint64 { return x.dueWork.progress + x.holds.requests }

func (x *exchange) send(l *friendLink, m friend.Message) {
	x.sends = append(x.sends, FriendSend{l.id, m})
}

// sendHello sends a hello, unless the device has no valid credentials.
func (x *exchange) sendHello(l *friendLink) {
	if x.identity.validCredentials() != nil {
		l.sentGrants = x.identity.grantsFor(l.grants)
		x.send(l, friend.Message{Hello: &friend.Hello{Certificate: x.identity.stored.Certificate, Grants: l.sentGrants, Bulletin: x.identity.stored.Bulletin}})
	}
}

// handleHello handles the other side's hello, and answers with an inventory. A newer revocation list in the hello (its field
// Bulletin) affects all links. The device sends its hello again if it would now present different grants: a grant hides the name
// of its scope until the other side has presented a grant for a scope that contains it (identity.grantsFor).
func (x *exchange) handleHello(l *friendLink, h *friend.Hello) {
	l.hello = h
	hasNewerRevocations := x.identity.learnRevocations(h.Bulletin)
	x.readHello(l)

	if hasNewerRevocations {
		x.identityChanged()
		return
	}

	if !slices.EqualFunc(l.sentGrants, x.identity.grantsFor(l.grants), bytes.Equal) {
		x.sendHello(l)
	}

	x.answerHello(l)
}

// readHello determines what the other side may read. Certificates and grants can be copied from any hello or unit. So the grants
// are valid only if the certificate has the key whose possession the other side proved when it connected, or, for a peer, if it
// names this device's principal.
func (x *exchange) readHello(l *friendLink) {
	l.grants = nil
	if l.hello == nil || x.identity.validCredentials() == nil {
		return
	}

	cert, err := x.identity.verifier.Certificate(l.hello.Certificate)
	matches := cert.Principal == l.certificate.Principal && bytes.Equal(cert.Key, l.certificate.Key)
	if l.peer {
		matches = cert.Principal == x.meta.principal
	}

	if err == nil && x.identity.verifier.Passes(friend.HelloKey, matches) {
		l.certificate, l.grants = cert, x.identity.verifier.Grants(cert.Principal, l.hello.Grants)

		// A grant in a hello is usually blinded: a keyed hash replaces the name of its scope. Unveil unblinds, in place, each grant
		// that covers a scope which this device shares. The other grants stay blinded, and so allow access to no variable.
		friend.Unveil(l.grants, x.identity.stored.Shares)
	}
}

func (x *exchange) answerHello(l *friendLink) {
	if l.hello != nil && x.identity.validCredentials() != nil {
		x.sendInventory(l)
	}
}

// mayReceive reports whether data about a variable may be sent to the other side.
func (x *exchange) mayReceive(l *friendLink, id wire.ID, now int64) bool {
	v := x.vars.byID[id]
	return x.identity.verifier.Passes(friend.ReadGrant, x.identity.verifier.Allows(l.grants, id, false, now) >= 0) &&
		x.identity.granted(id, now) && x.visibleState.unreadable(v) == nil && x.shared.knowsBaseChanges(v)
}

// sendInventory tells the other side which statements and changes the device has. If something does not fit into the inventory,
// the friend sends it again, which is harmless.
func (x *exchange) sendInventory(l *friendLink) {
	var haves []friend.Have
	now := x.clock.now()
	size := 0
	add := func(h friend.Have) {
		if len(haves) < friend.MaxHaves && size < friend.MaxState && x.mayReceive(l, h.Variable, now) {
			haves, size = append(haves, h), size+nameBytes(h.Variable)
		}
	}

	for _, c := range x.shared.sorted() {
		if c.statement != nil {
			add(friend.Have{Variable: c.id, Version: c.statement.Version()})
		}
	}

	for _, u := range x.units.all {
		for _, mem := range u.members {
			// Only the last change of each sequence is listed.
			if members := x.units.bySequence[mem.sequence]; len(members) > 0 && members[len(members)-1].Change == mem.Change {
				add(friend.Have{Variable: mem.Variable, Alias: mem.sequence.alias, Number: mem.Number})
			}
		}
	}

	l.needsInventory, l.inventoryVersion, l.inventoryTick = false, x.stateVersion(), 0
	x.send(l, friend.Message{Inventory: &friend.Inventory{Haves: haves}})
}

// handleInventory replaces what the device knows about the other side, so that all statements and units are considered for the
// next offer. An element of haves without an alias gives the version of a statement, and any other gives the last change of a
// sequence.
func (x *exchange) handleInventory(l *friendLink, haves []friend.Have) {
	l.statements = map[wire.ID]friend.Version{}
	l.numbers = map[sequenceID]uint64{}
	l.statementsToOffer = nil
	l.offeredUpTo = 0

	for _, h := range haves {
		if h.Alias == 0 {
			l.statements[h.Variable] = h.Version
		} else {
			l.numbers[sequenceID{x.shared.tagOf(h.Variable), h.Alias}] = h.Number
		}
	}

	for _, c := range x.shared.sorted() {
		l.statementsToOffer = append(l.statementsToOffer, c.id)
	}
}

// handleUnit accepts a friend's unit if the device can use it now. An error means that the unit is malformed or forged.
func (x *exchange) handleUnit(l *friendLink, signed []byte) error {
	now := x.clock.now()
	u, err := x.units.decodeUnit(friend.Carried{Signed: slices.Clone(signed)})
	if err != nil {
		return err
	}

	l.noteUnit(u)
	if x.units.hasAll(u) {
		return nil
	}

	// u.Locators contains keyed hashes that identify the author's scopes in which the unit's dependencies lie, without naming
	// them. relay.wants may compare each hash with each scope that this device shares, so charge that work to the rate limit.
	l.cost += time.Duration(len(u.Locators)*len(x.identity.stored.Shares)) * scanCostEach
	if !x.relay.wants(u, now) {
		l.needsInventory = true
		return nil
	}

	switch err := x.identity.verifier.Unit(u.Opened, u.Signed, now); {
	case err == nil && x.admits(l, u, now):
		x.relay.accept(u)
	case errors.Is(err, grant.ErrForged): // an honest friend may relay an expired or revoked unit, but not a forged one
		return err
	default:
		l.cost += signatureCost
	}

	return nil
}

// offer sends one message with what the other side lacks: statements first, because units depend on them.
func (x *exchange) offer(l *friendLink) {
	// Send nothing before the other side's inventory has arrived, while its Next is awaited, or if everything has been offered
	// and no further message was promised.
	if l.numbers == nil || l.awaitsNext || len(l.statementsToOffer) == 0 &&
		l.offeredUpTo == x.units.lastOrder && !l.sentMore || x.identity.validCredentials() == nil {
		return
	}

	var message friend.Message
	now := x.clock.now()
	size := 0
	hasCapacity := func() bool {
		message.More = size >= friend.BatchBytes || len(message.Stated)+len(message.Units) >= maxSignaturesPerMessage
		return !message.More
	}

	for ; len(l.statementsToOffer) > 0 && hasCapacity(); l.statementsToOffer = l.statementsToOffer[1:] {
		c := x.shared.byID[l.statementsToOffer[0]]
		if c.lineage() != nil && c.statement.Version().After(l.statements[c.id]) && x.mayReceive(l, c.id, now) {
			l.statements[c.id] = c.statement.Version()
			message.Stated = append(message.Stated, c.signed)
			size = size + len(c.signed.Statement) + len(c.signed.State)
		}
	}

	next := sort.Search(len(x.units.all), func(i int) bool { return x.units.all[i].order > l.offeredUpTo })
	for ; next < len(x.units.all) && hasCapacity(); next++ {
		u := x.units.all[next]
		l.offeredUpTo = u.order
		if x.shouldOffer(l, u, now) {
			l.noteUnit(u)
			message.Units, size = append(message.Units, u.Signed), size+len(u.Signed)
		}
	}

	l.awaitsNext = message.More
	if !message.More {
		l.offeredUpTo = x.units.lastOrder
	}

	// After More, even an empty message must follow: the receiver's batch ends only with that message.
	promised := l.sentMore
	l.sentMore = message.More
	if size > 0 || promised {
		l.cost = min(l.cost+time.Duration(size)*byteCost, burst/10) // a friend that only receives must not exhaust its rate limit
		x.send(l, message)
	}
}

// shouldOffer reports whether the other side lacks u, and may read all of it. If so, it signs a local unit that has no signature yet.
func (x *exchange) shouldOffer(l *friendLink, u *unit, now int64) bool {
	lacks := false
	for _, mem := range u.members {
		if !x.mayReceive(l, mem.Variable, now) {
			return false
		}
		lacks = lacks || mem.Number > l.numbers[mem.sequence]
	}

	if lacks && u.Signed == nil {
		x.relay.sign(u, now)
	}

	return lacks && u.Signed != nil
}
