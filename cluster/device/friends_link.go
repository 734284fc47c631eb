package device

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// friendLink is one connection to a friend, or to a peer that may have friends too.
type friendLink struct {
	id     PeerID
	peer   bool              // the connection has proved that it is of this principal
	who    grant.Certificate // what it has proved otherwise; a hello may renew it
	hello  *friend.Hello
	grants []grant.Grant // of that
	shown  [][]byte      // the grants of the device's last hello
	spent  time.Duration // see Pause

	// What it has, or was sent. These are nil until its inventory comes.
	statements map[wire.ID]friend.Version
	numbers    map[strand]uint64

	owed    []wire.ID // variables whose statements it may lack
	looked  uint64    // the order up to which parcels were offered
	waiting bool      // for Next

	row      map[wire.ID]*coming // statements that are taken together
	inRow    bool                // more of them are to come
	checked  int                 // how many ties and variables the last look at them went through
	sentMore bool                // the device's last message has promised another

	missed bool   // it has sent what the device could not use then
	told   uint64 // the device's progress at its last inventory
	due    int    // the tick at which a change that it has sent is no longer dated in the future; 0 for none
}

// parcelsAtOnce bounds the signatures that one message makes a device check.
const parcelsAtOnce = 64

// Meet begins a connection, whose id is new and not Silo. who is what the other side has proved; nil for a peer. That has the
// id which the machine has for it.
func (f *Friends) Meet(id PeerID, who *grant.Certificate) {
	l := &friendLink{id: id, peer: who == nil}
	if who != nil {
		l.who = *who
	}
	f.links, f.m.out.Moved = append(f.links, l), true
	f.forgive()
	f.greet(l)
}

// link returns nil if the connection has ended.
func (f *Friends) link(id PeerID) *friendLink {
	if i := slices.IndexFunc(f.links, func(l *friendLink) bool { return l.id == id }); i >= 0 {
		return f.links[i]
	}
	return nil
}

// Part ends a connection.
func (f *Friends) Part(id PeerID) {
	f.links, f.m.out.Moved = slices.DeleteFunc(f.links, func(l *friendLink) bool { return l.id == id }), true
}

// Connected returns the principal of each connection that is not to a peer.
func (f *Friends) Connected() (principals []string) {
	for _, l := range f.links {
		if !l.peer {
			principals = append(principals, l.who.Principal)
		}
	}
	return principals
}

// endLinks ends the connections that would not be made now.
func (f *Friends) endLinks() {
	now := f.m.Now()
	for _, l := range slices.Clone(f.links) {
		if !l.peer && (f.Credentials() == nil || f.judge.Admits(l.who, now) != nil) {
			f.out.Ended = append(f.out.Ended, l.id)
			f.Part(l.id)
		}
	}
}

func (f *Friends) tickLinks() {
	f.endLinks()
	for _, l := range f.links {
		if l.checked == 0 || f.ticks%retryTicks == 0 {
			f.takeRow(l)
		}
		caughtUp := l.missed && l.told != f.news() && f.ticks%retryTicks == 0
		if caughtUp || l.due != 0 && f.ticks >= l.due {
			f.tell(l)
		}
	}
}

// news changes when the device may be able to use more: it has got something, or holds something else.
func (f *Friends) news() uint64 { return f.progress + f.m.asks }

func (f *Friends) send(l *friendLink, m friend.Message) {
	f.out.Sends = append(f.out.Sends, FriendSend{l.id, m})
}

func (f *Friends) greet(l *friendLink) {
	if f.Credentials() != nil {
		l.shown = f.grantsFor(l)
		f.send(l, friend.Message{Hello: &friend.Hello{Certificate: f.identity.Certificate, Grants: l.shown, Bulletin: f.identity.Bulletin}})
	}
}

// grantsFor returns the device's grants. They are veiled, unless the other side has shown one for a wider range.
func (f *Friends) grantsFor(l *friendLink) (all [][]byte) {
	now := f.m.Now()
	ranges := slices.DeleteFunc(slices.Clone(l.grants), func(g grant.Grant) bool { return !g.Scope.Prefix })
	for _, s := range f.identity.Shares {
		switch at := f.judge.Allows(ranges, s.Scope.Variable, false, now); {
		case len(s.Grant) == 0:
		case f.judge.Passes(friend.HelloNames, at >= 0 && ranges[at].Scope != s.Scope):
			all = append(all, s.Grant)
		default:
			all = append(all, s.Veil.Grant)
		}
	}
	return all
}

// readHello finds out what the other side may read.
func (f *Friends) readHello(l *friendLink) {
	if l.grants = nil; l.hello == nil || f.Credentials() == nil {
		return
	}
	who, err := f.judge.Certificate(l.hello.Certificate)
	same := who.Principal == l.who.Principal && bytes.Equal(who.Key, l.who.Key)
	if l.peer {
		same = who.Principal == f.m.meta.principal
	}
	if err == nil && f.judge.Passes(friend.HelloKey, same) {
		l.who, l.grants = who, f.judge.Grants(who.Principal, l.hello.Grants)
		friend.Unveil(l.grants, f.identity.Shares)
	}
}

func (f *Friends) answerHello(l *friendLink) {
	if l.hello != nil && f.Credentials() != nil {
		f.tell(l)
	}
}

// mayHave says whether the other side may hear of a variable.
func (f *Friends) mayHave(l *friendLink, id wire.ID, now int64) bool {
	v := f.m.variables[id]
	return f.judge.Passes(friend.ReadGrant, f.judge.Allows(l.grants, id, false, now) >= 0) &&
		f.granted(id, now) && f.m.unreadable(v) == nil && f.accounted(v)
}

// tell sends the inventory. What has no room in it comes again, which does no harm.
func (f *Friends) tell(l *friendLink) {
	var haves []friend.Have
	now, size := f.m.Now(), 0
	add := func(h friend.Have) {
		if len(haves) < friend.MaxHaves && size < friend.MaxState && f.mayHave(l, h.Variable, now) {
			haves, size = append(haves, h), size+nameBytes(h.Variable)
		}
	}
	for _, c := range f.sorted() {
		if c.statement != nil {
			add(friend.Have{Variable: c.id, Version: c.statement.Version()})
		}
	}
	for _, p := range f.parcels {
		for _, one := range p.members {
			if all := f.strands[one.strand]; len(all) > 0 && all[len(all)-1].Change == one.Change {
				add(friend.Have{Variable: one.Variable, Alias: one.strand.alias, Number: one.Number})
			}
		}
	}
	l.missed, l.told, l.due = false, f.news(), 0
	f.send(l, friend.Message{Inventory: &friend.Inventory{Haves: haves}})
}

func (f *Friends) takeInventory(l *friendLink, haves []friend.Have) {
	l.statements, l.numbers, l.owed, l.looked = map[wire.ID]friend.Version{}, map[strand]uint64{}, nil, 0
	for _, h := range haves {
		if h.Alias == 0 {
			l.statements[h.Variable] = h.Version
		} else {
			l.numbers[strand{f.tagOf(h.Variable), h.Alias}] = h.Number
		}
	}
	for _, c := range f.sorted() {
		l.owed = append(l.owed, c.id)
	}
}

func (l *friendLink) owes(id wire.ID) {
	if l.numbers != nil && !slices.Contains(l.owed, id) {
		l.owed = append(l.owed, id)
	}
}

// has notes that the other side has a parcel.
func (l *friendLink) has(p *parcel) {
	if l.numbers == nil {
		return
	}
	if len(l.numbers) > 2*friend.MaxHaves {
		clear(l.numbers)
	}
	for _, one := range p.members {
		l.numbers[one.strand] = max(l.numbers[one.strand], one.Number)
	}
}

// Receive takes a message. After an error the connection is to be ended.
func (f *Friends) Receive(from PeerID, message friend.Message) error {
	l := f.link(from)
	if l == nil {
		return nil
	}
	l.spent += f.costOf(&message)
	if l.waiting = l.waiting && !message.Next; message.More {
		f.send(l, friend.Message{Next: true})
	}
	if message.Hello != nil {
		f.takeHello(l, message.Hello)
	}
	if message.Inventory != nil {
		f.takeInventory(l, message.Inventory.Haves)
	}
	if f.Credentials() == nil {
		return nil
	}
	for _, stated := range message.Stated {
		// It may wait for its row, and must not keep a message in memory that a friend has padded.
		stated = friend.Stated{Statement: slices.Clone(stated.Statement), State: slices.Clone(stated.State)}
		s, err := f.judge.Statement(stated)
		if err != nil {
			return l.blame("statement", err)
		}
		f.collect(l, &coming{Stated: stated, statement: s})
	}
	if isOffer := message.Hello == nil && message.Inventory == nil && !message.Next; isOffer {
		if l.inRow = message.More && len(message.Parcels) == 0; !l.inRow {
			f.endRow(l)
		}
	}
	if f.unsifted {
		f.sift()
	}
	for _, signed := range message.Parcels {
		if err := f.hearParcel(l, signed); err != nil {
			return l.blame("change", err)
		}
	}
	return nil
}

func (l *friendLink) blame(what string, err error) error {
	return fmt.Errorf("a device of %q has sent a false %s: %w", l.who.Principal, what, err)
}

func (f *Friends) takeHello(l *friendLink, h *friend.Hello) {
	l.hello = h
	learnt := f.Credentials() != nil && f.judge.Learn(h.Bulletin)
	if f.readHello(l); learnt {
		f.identity.Bulletin = slices.Clone(h.Bulletin)
		f.identityChanged()
		return
	}
	if !slices.EqualFunc(l.shown, f.grantsFor(l), bytes.Equal) {
		f.greet(l)
	}
	f.answerHello(l)
}

func (f *Friends) hearParcel(l *friendLink, signed []byte) error {
	now := f.m.Now()
	p, err := f.open(friend.Carried{Signed: slices.Clone(signed)})
	if err != nil {
		return err
	}
	if l.has(p); f.hasAll(p) {
		return nil
	}
	l.spent += time.Duration(len(p.Locators)*len(f.identity.Shares)) * reviewCostEach
	if !f.wants(p, now) {
		l.missed = true
		return nil
	}
	switch err := f.judge.Parcel(p.Opened, p.Signed, now); {
	case err == nil && f.admits(l, p, now):
		f.accept(p)
	case errors.Is(err, grant.ErrForged): // an honest friend may pass on what has ended, but not that
		return err
	default:
		l.spent += signatureCost
	}
	return nil
}

// offer sends one message with what the other side lacks: statements first, because parcels rest on them.
func (f *Friends) offer(l *friendLink) {
	if l.numbers == nil || l.waiting || len(l.owed) == 0 && l.looked == f.orders && !l.sentMore || f.Credentials() == nil {
		return
	}
	var message friend.Message
	now, size := f.m.Now(), 0
	room := func() bool {
		message.More = size >= friend.BatchBytes || len(message.Stated)+len(message.Parcels) >= parcelsAtOnce
		return !message.More
	}
	for ; len(l.owed) > 0 && room(); l.owed = l.owed[1:] {
		c := f.commons[l.owed[0]]
		if c.lineage() != nil && c.statement.Version().After(l.statements[c.id]) && f.mayHave(l, c.id, now) {
			l.statements[c.id] = c.statement.Version()
			message.Stated, size = append(message.Stated, c.stated), size+len(c.stated.Statement)+len(c.stated.State)
		}
	}
	next := sort.Search(len(f.parcels), func(i int) bool { return f.parcels[i].order > l.looked })
	for ; next < len(f.parcels) && room(); next++ {
		p := f.parcels[next]
		if l.looked = p.order; f.isFor(l, p, now) {
			l.has(p)
			message.Parcels, size = append(message.Parcels, p.Signed), size+len(p.Signed)
		}
	}
	if l.waiting = message.More; !message.More {
		l.looked = f.orders
	}
	promised := l.sentMore
	if l.sentMore = message.More; size > 0 || promised {
		l.spent = min(l.spent+time.Duration(size)*byteCost, burst/10) // a friend that only listens piles up no debt
		f.send(l, message)
	}
}

// isFor says whether the other side lacks a parcel, and may read all of it. The parcel is signed then.
func (f *Friends) isFor(l *friendLink, p *parcel, now int64) bool {
	lacks := false
	for _, one := range p.members {
		if !f.mayHave(l, one.Variable, now) {
			return false
		}
		lacks = lacks || one.Number > l.numbers[one.strand]
	}
	if lacks && p.Signed == nil {
		f.sign(p, now)
	}
	return lacks && p.Signed != nil
}
