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

// Friends.Receive passes each message here, and Friends.step calls offer for each link. One offer is one message. If more is
// to come, the sender sets More and waits for Next. A device that could not use something does not queue it: it sends
// another inventory later, and the friend offers it again. Statements that arrive go to friends_series.go, and units to
// carrier.

// exchange speaks the protocol of friends on each link. Both sides send a hello with their grants, and answer a hello with an
// inventory of what they have. Each side then offers the statements and the units that the other lacks and may read.
type exchange struct {
	*env
	ranges     *ranges
	cuts       *cuts
	display    *display
	bases      *bases
	holds      *holds
	dueWork    *dueWork
	identity   *identity
	links      *linkSet
	shared     *sharedSet
	units      *unitIndex
	statements *statements
	carrier    *carrier

	spentUntil map[string]int64 // by principal; see [Friends.Pause]
	sends      []FriendSend     // for [Friends.Take]
	ended      []PeerID         // likewise
}

// signaturesAtOnce bounds the signatures that one message makes a device check.
const signaturesAtOnce = 64

func (x *exchange) take() (sends []FriendSend, ended []PeerID) {
	sends = x.sends
	ended = x.ended
	x.sends = nil
	x.ended = nil
	return sends, ended
}

// Meet begins a connection, whose id is new and not Silo. who is the certificate that the other side has proved. For a peer,
// who is nil, and id is the one that was given to Machine.Meet.
func (f *Friends) Meet(id PeerID, who *grant.Certificate) { f.exchange.meet(id, who) }

// meet is [Friends.Meet].
func (x *exchange) meet(id PeerID, who *grant.Certificate) {
	l := &friendLink{id: id, peer: who == nil}
	if who != nil {
		l.who = *who
	}

	x.links.add(l)
	x.dropPaidDebts()
	x.greet(l)
}

// identityChanged stores the identity after a change of key, grants or bulletin. It drops the units of revoked authors and
// the signatures of own units, ends the links that are no longer allowed, and greets the other links again.
func (x *exchange) identityChanged() {
	x.identity.store()
	x.identity.decode()
	x.units.giveUp(func(u *unit) bool { return !u.counted && x.identity.judge.Revoked(u.Author) })
	x.units.unsign()
	x.endLinks()

	for _, l := range x.links.all {
		x.readHello(l)
		x.greet(l)
		x.answerHello(l)
	}

	x.out.wake()
}

// endLinks ends the connections that would not be made now.
func (x *exchange) endLinks() {
	now := x.clock.now()
	for _, l := range slices.Clone(x.links.all) {
		if !l.peer && (x.identity.proof() == nil || x.identity.judge.Admits(l.who, now) != nil) {
			x.ended = append(x.ended, l.id)
			x.links.remove(l.id)
		}
	}
}

// tick ends the links that have expired, and looks again at what the others have sent too early. It checks a series that has
// needed a check of ties only every retryTicks. It sends a new inventory if the device has dropped something of that friend
// (l.missed) and has got further since (l.told), or if a change that was dated in the future is now due (l.due).
func (x *exchange) tick() {
	x.endLinks()
	for _, l := range x.links.all {
		if l.checked == 0 || x.dueWork.ticks%retryTicks == 0 {
			x.takeSeries(l)
		}

		caughtUp := l.missed && l.told != x.news() && x.dueWork.ticks%retryTicks == 0
		if caughtUp || l.due != 0 && x.dueWork.ticks >= l.due {
			x.sendInventory(l)
		}
	}
}

// news changes when the device may be able to use more: it has got something, or holds something else.
func (x *exchange) news() uint64 { return x.dueWork.progress + x.holds.asks }

func (x *exchange) send(l *friendLink, m friend.Message) {
	x.sends = append(x.sends, FriendSend{l.id, m})
}

// greet sends a hello, unless the device has no valid credentials.
func (x *exchange) greet(l *friendLink) {
	if x.identity.proof() != nil {
		l.shown = x.identity.grantsFor(l.grants)
		x.send(l, friend.Message{Hello: &friend.Hello{Certificate: x.identity.stored.Certificate, Grants: l.shown, Bulletin: x.identity.stored.Bulletin}})
	}
}

// takeHello takes the other side's hello, and answers with an inventory. A newer bulletin in it concerns all links. The
// device greets again if it would now show other grants: a grant hides the name of its scope until the other side has shown
// a wider one (identity.grantsFor).
func (x *exchange) takeHello(l *friendLink, h *friend.Hello) {
	l.hello = h
	learnt := x.identity.learn(h.Bulletin)
	x.readHello(l)

	if learnt {
		x.identityChanged()
		return
	}

	if !slices.EqualFunc(l.shown, x.identity.grantsFor(l.grants), bytes.Equal) {
		x.greet(l)
	}

	x.answerHello(l)
}

// readHello finds out what the other side may read. Certificates and grants can be copied from any hello or unit. So the
// grants count only if the certificate has the key that the connection has proved, or for a peer this device's principal.
func (x *exchange) readHello(l *friendLink) {
	l.grants = nil
	if l.hello == nil || x.identity.proof() == nil {
		return
	}

	who, err := x.identity.judge.Certificate(l.hello.Certificate)
	same := who.Principal == l.who.Principal && bytes.Equal(who.Key, l.who.Key)
	if l.peer {
		same = who.Principal == x.meta.principal
	}

	if err == nil && x.identity.judge.Passes(friend.HelloKey, same) {
		l.who, l.grants = who, x.identity.judge.Grants(who.Principal, l.hello.Grants)
		friend.Unveil(l.grants, x.identity.stored.Shares)
	}
}

func (x *exchange) answerHello(l *friendLink) {
	if l.hello != nil && x.identity.proof() != nil {
		x.sendInventory(l)
	}
}

// mayHave says whether the other side may hear of a variable.
func (x *exchange) mayHave(l *friendLink, id wire.ID, now int64) bool {
	v := x.vars.byID[id]
	return x.identity.judge.Passes(friend.ReadGrant, x.identity.judge.Allows(l.grants, id, false, now) >= 0) &&
		x.identity.granted(id, now) && x.display.unreadable(v) == nil && x.shared.accounted(v)
}

// sendInventory tells the other side which statements and changes the device has. If something finds no room in the
// inventory, the friend sends it again, which does no harm.
func (x *exchange) sendInventory(l *friendLink) {
	var haves []friend.Have
	now := x.clock.now()
	size := 0
	add := func(h friend.Have) {
		if len(haves) < friend.MaxHaves && size < friend.MaxState && x.mayHave(l, h.Variable, now) {
			haves, size = append(haves, h), size+nameBytes(h.Variable)
		}
	}

	for _, c := range x.shared.sorted() {
		if c.statement != nil {
			add(friend.Have{Variable: c.id, Version: c.statement.Version()})
		}
	}

	for _, u := range x.units.all {
		for _, one := range u.members {
			// Only the last change of each sequence is listed.
			if all := x.units.bySequence[one.sequence]; len(all) > 0 && all[len(all)-1].Change == one.Change {
				add(friend.Have{Variable: one.Variable, Alias: one.sequence.alias, Number: one.Number})
			}
		}
	}

	l.missed, l.told, l.due = false, x.news(), 0
	x.send(l, friend.Message{Inventory: &friend.Inventory{Haves: haves}})
}

// takeInventory replaces what the device knows of the other side, and has all statements and units considered again. A Have
// without an alias stands for a statement.
func (x *exchange) takeInventory(l *friendLink, haves []friend.Have) {
	l.statements = map[wire.ID]friend.Version{}
	l.numbers = map[sequenceID]uint64{}
	l.owed = nil
	l.offeredUpTo = 0

	for _, h := range haves {
		if h.Alias == 0 {
			l.statements[h.Variable] = h.Version
		} else {
			l.numbers[sequenceID{x.shared.tagOf(h.Variable), h.Alias}] = h.Number
		}
	}

	for _, c := range x.shared.sorted() {
		l.owed = append(l.owed, c.id)
	}
}

// takeUnit takes a friend's unit, if the device can use it now. An error means that it is malformed or forged.
func (x *exchange) takeUnit(l *friendLink, signed []byte) error {
	now := x.clock.now()
	u, err := x.units.open(friend.Carried{Signed: slices.Clone(signed)})
	if err != nil {
		return err
	}

	l.has(u)
	if x.units.hasAll(u) {
		return nil
	}

	l.spent += time.Duration(len(u.Locators)*len(x.identity.stored.Shares)) * reviewCostEach
	if !x.carrier.wants(u, now) {
		l.missed = true
		return nil
	}

	switch err := x.identity.judge.Unit(u.Opened, u.Signed, now); {
	case err == nil && x.admits(l, u, now):
		x.carrier.accept(u)
	case errors.Is(err, grant.ErrForged): // an honest friend may pass on what has ended, but not that
		return err
	default:
		l.spent += signatureCost
	}

	return nil
}

// offer sends one message with what the other side lacks: statements first, because units rest on them.
func (x *exchange) offer(l *friendLink) {
	// Send nothing before the other side's inventory has come, while its Next is awaited, or if all was offered and no
	// further message was promised.
	if l.numbers == nil || l.waiting || len(l.owed) == 0 && l.offeredUpTo == x.units.orders && !l.sentMore || x.identity.proof() == nil {
		return
	}

	var message friend.Message
	now := x.clock.now()
	size := 0
	room := func() bool {
		message.More = size >= friend.BatchBytes || len(message.Stated)+len(message.Units) >= signaturesAtOnce
		return !message.More
	}

	for ; len(l.owed) > 0 && room(); l.owed = l.owed[1:] {
		c := x.shared.byID[l.owed[0]]
		if c.lineage() != nil && c.statement.Version().After(l.statements[c.id]) && x.mayHave(l, c.id, now) {
			l.statements[c.id] = c.statement.Version()
			message.Stated = append(message.Stated, c.stated)
			size = size + len(c.stated.Statement) + len(c.stated.State)
		}
	}

	next := sort.Search(len(x.units.all), func(i int) bool { return x.units.all[i].order > l.offeredUpTo })
	for ; next < len(x.units.all) && room(); next++ {
		u := x.units.all[next]
		l.offeredUpTo = u.order
		if x.isFor(l, u, now) {
			l.has(u)
			message.Units, size = append(message.Units, u.Signed), size+len(u.Signed)
		}
	}

	l.waiting = message.More
	if !message.More {
		l.offeredUpTo = x.units.orders
	}

	// After More, even an empty message must follow: the receiver's series ends only with it.
	promised := l.sentMore
	l.sentMore = message.More
	if size > 0 || promised {
		l.spent = min(l.spent+time.Duration(size)*byteCost, burst/10) // a friend that only listens piles up no debt
		x.send(l, message)
	}
}

// isFor says whether the other side lacks u, and may read all of it. If so, it signs a unit of the logs that has no
// signature yet.
func (x *exchange) isFor(l *friendLink, u *unit, now int64) bool {
	lacks := false
	for _, one := range u.members {
		if !x.mayHave(l, one.Variable, now) {
			return false
		}
		lacks = lacks || one.Number > l.numbers[one.sequence]
	}

	if lacks && u.Signed == nil {
		x.carrier.sign(u, now)
	}

	return lacks && u.Signed != nil
}
