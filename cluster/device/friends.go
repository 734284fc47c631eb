package device

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Package edge/friends drives Friends, under the same lock as the Machine. This file wires its parts together, loads its
// records, and passes each message of a friend to them (Receive). The Machine calls step from each Take, through
// friendHooks. doc.go defines statement, unit, layer and sweep, and lists the parts.

// FriendsConfig is what Friends needs. The machine's Config.Random makes the device's key, so nobody must be able to guess it.
type FriendsConfig struct {
	Scheme grant.Scheme
	// MaxBytes bounds the changes of friends that the device keeps. One principal gets a quarter.
	MaxBytes int

	faults friend.Faults
}

// Friends exchanges the shared variables of a Machine with devices of other principals, and trusts none of them.
//
//   - A friend's change is in no log. It is shown in a layer over its variable, under an alias. So it keeps no base from moving,
//     and cannot be taken for a change of this device.
//   - The base of a shared variable moves by statements, which a silo has signed. A statement has the receipts of all changes
//     that its state contains. So each change shows once, whichever way it and the state have come.
//   - The device keeps a friend's change only while it has all that the change needs.
//
// Call Start after that of the machine. After each other method of either, call the machine's Take, and then this one's.
type Friends struct {
	m *Machine

	// A part uses only the parts that are listed before it, and parts of the machine.
	dueWork    dueWork
	identity   identity
	links      linkSet
	shared     sharedSet
	units      unitIndex
	statements statements
	removals   removals
	carrier    carrier
	exchange   exchange
	backlogs   backlogs
	requests   requests
}

// FriendEffects are what the host of Friends has to do.
type FriendEffects struct {
	Sends []FriendSend
	// Asks go to the silo of the present session. The host gives each to Answered, also if it fails.
	Asks []*Ask
	// Ended are links whose certificate has ended. The host closes them.
	Ended []PeerID
}

// FriendSend is a message to be sent.
type FriendSend struct {
	To      PeerID
	Message friend.Message
}

// The keys of the records of Friends go on with one of these after friendsPrefix. The messages are those of package friend.
const (
	identityKey    = "fi" // Identity
	carriedPrefix  = 'p'  // and a position: Carried
	removalPrefix  = 'r'  // and a position: a storedBatch of this package
	statementsFrom = "fs" // and a name: Stated
)

// NewFriends gives friends to a machine that has loaded nothing.
func NewFriends(m *Machine, c FriendsConfig) *Friends {
	f := &Friends{m: m}
	f.identity = identity{
		env: &m.env, dueWork: &f.dueWork,
		scheme: c.Scheme, faults: c.faults, refusals: map[grant.Scope]error{}, aliases: map[crdt.Actor]crdt.Actor{},
	}

	f.links = linkSet{env: &m.env}
	f.shared = sharedSet{
		env: &m.env, openings: &m.openings, logs: &m.logs, ranges: &m.ranges, display: &m.display, dueWork: &f.dueWork,
		identity: &f.identity, byID: map[wire.ID]*sharedVariable{}, byTag: map[commit.Tag]*sharedVariable{},
	}

	f.units = unitIndex{
		env: &m.env, logs: &m.logs, dueWork: &f.dueWork, identity: &f.identity, shared: &f.shared,
		declined: map[sequenceID]decline{}, bySequence: map[sequenceID][]member{}, byEntry: map[*entry]*unit{},
		insertions: map[textWriter][]insertion{},
	}

	f.statements = statements{
		env: &m.env, openings: &m.openings, groups: &m.groups, logs: &m.logs, fetcher: &m.fetcher, ranges: &m.ranges,
		cuts: &m.cuts, display: &m.display, history: &m.history, bases: &m.bases, dueWork: &f.dueWork, identity: &f.identity,
		links: &f.links, shared: &f.shared, units: &f.units,
		noStatement: map[wire.ID]*sharedVariable{},
	}

	f.removals = removals{
		env: &m.env, openings: &m.openings, logs: &m.logs, dueWork: &f.dueWork, shared: &f.shared,
		logRest: m.logRest, restOfSet: restOfSet,
	}

	f.carrier = carrier{
		env: &m.env, openings: &m.openings, groups: &m.groups, logs: &m.logs, refused: &m.refused, display: &m.display,
		peers: &m.peers, bases: &m.bases, holds: &m.holds, dueWork: &f.dueWork, identity: &f.identity, links: &f.links,
		shared: &f.shared, units: &f.units, statements: &f.statements, removals: &f.removals,
		maxBytes: c.MaxBytes, bytes: map[commit.Owner]int{}, amounts: map[commit.Owner]uint64{},
	}

	f.exchange = exchange{
		env: &m.env, ranges: &m.ranges, cuts: &m.cuts, display: &m.display, bases: &m.bases, holds: &m.holds, dueWork: &f.dueWork,
		identity: &f.identity, links: &f.links, shared: &f.shared, units: &f.units, statements: &f.statements,
		carrier: &f.carrier, spentUntil: map[string]int64{},
	}

	f.backlogs = backlogs{
		env: &m.env, peers: &m.peers, peerInput: &m.peerInput, dueWork: &f.dueWork, identity: &f.identity, links: &f.links,
		shared: &f.shared, carrier: &f.carrier, exchange: &f.exchange,
		byPeer: map[*peer]*backlog{},
	}

	f.requests = requests{
		env: &m.env, handIns: &m.handIns, dueWork: &f.dueWork, identity: &f.identity, shared: &f.shared, units: &f.units,
		statements: &f.statements, carrier: &f.carrier, exchange: &f.exchange,
	}

	m.friends = &friendHooks{
		life: f, peers: &f.backlogs, bases: &f.statements, shared: &f.shared, logs: &f.carrier, handIns: &f.requests, removals: &f.removals,
	}

	return f
}

func (f *Friends) load(key string, value []byte) error {
	switch {
	case key == identityKey:
		return f.identity.load(value)
	case len(key) == 10 && key[1] == carriedPrefix:
		return f.units.load(binary.BigEndian.Uint64([]byte(key[2:])), value)
	case len(key) == 10 && key[1] == removalPrefix:
		return f.removals.load(binary.BigEndian.Uint64([]byte(key[2:])), value)
	case len(key) > 2 && key[:2] == statementsFrom:
		return f.shared.loadStatement(value)
	}

	return nil
}

// Start puts together what was loaded.
func (f *Friends) Start() {
	f.identity.identify()
	if len(f.identity.stored.Seed) == 0 || f.identity.stored.Owner != f.m.meta.owner() { // an earlier release may have started over
		f.startedOver()
	}

	f.identity.decode()
	for _, c := range f.shared.sorted() {
		// A statement says which changes the base contains. That is true only if the loaded base has its whole state.
		if v := f.m.vars.byID[c.id]; v == nil || !v.complete || len(c.stated.State) > 0 && !v.baseState().Covers(c.stated.State) {
			f.shared.dropStatement(c)
		}
	}

	f.carrier.start()
}

// startedOver keeps only which scopes are to be shared. The changes of friends are still with their authors.
func (f *Friends) startedOver() {
	f.identity.newKey()
	for _, c := range f.shared.sorted() {
		f.shared.dropStatement(c)
		f.shared.dropRemovals(c)
	}

	f.units.giveUp(func(*unit) bool { return true })
	f.Forget()
}

// Forget drops the certificate and the grants, because a silo has refused the login.
func (f *Friends) Forget() {
	f.identity.dropSigned()
	f.exchange.identityChanged()
}

// Share has the device exchange what it holds of a scope, from when a silo has granted that.
func (f *Friends) Share(s grant.Scope) error {
	if f.identity.shareOf(s) >= 0 {
		return nil
	}

	err := f.identity.addShare(s)
	if err == nil {
		f.requests.wantGrant(s)
	}

	return err
}

// Unshare ends Share. The changes of friends that the device has are still shown and handed in.
func (f *Friends) Unshare(s grant.Scope) {
	if i := f.identity.shareOf(s); i >= 0 {
		f.identity.removeShare(i)
		f.exchange.identityChanged()
	}
}

// ErrNoFriends says that the silo serves no friends.
var ErrNoFriends = fmt.Errorf("the silo serves no friends. Set silo.Config.Friends, on silos of this release: %w", wire.ErrUnsupported)

// Shares says whether the device could exchange a scope if it lost its silo now. With an error, waiting does not help.
func (f *Friends) Shares(s grant.Scope) (bool, error) {
	if f.identity.shareOf(s) < 0 {
		if err := f.identity.refusals[s]; err != nil {
			return false, err
		}
		return false, errors.New("it was unshared meanwhile")
	}

	ready := slices.ContainsFunc(f.identity.grants, func(g grant.Grant) bool { return g.Scope == s && f.m.clock.now() < g.Until })
	for id, v := range f.m.vars.byID {
		if !ready || !s.Covers(id) || !v.complete {
			continue
		}

		c := f.shared.get(id)
		if c.noStatement != "" && !s.Prefix {
			return false, errors.New(c.noStatement)
		}

		// A variable is ready if the silo will give no statement of it, if its statement accounts for its base, or if it is
		// empty and no statement can be had yet.
		ready = c.noStatement != "" || c.statement != nil && !c.unaccounted || (!f.m.silo.online() || v.awaitsRight) && isEmpty(v)
	}

	if !ready && f.statements.closed != nil {
		return false, f.statements.closed
	}

	return ready, nil
}

// Why says why something that is shared is not exchanged, or not handed in; "" if nothing is known to be wrong.
func (f *Friends) Why() string {
	if f.identity.damaged != nil {
		return fmt.Sprintf("the device meets no friends until it has reached a silo, because its grants or revocations are damaged: %v", f.identity.damaged)
	}
	if f.statements.closed != nil && len(f.identity.stored.Shares) > 0 {
		return f.statements.closed.Error()
	}

	var first *sharedVariable
	for _, c := range f.statements.noStatement {
		if c.noStatement != "" && f.shared.byID[c.id] == c && (first == nil || compareIDs(c.id, first.id) < 0) {
			first = c
		}
	}

	if first != nil {
		return fmt.Sprintf("variable %.300v is not shared: %s", first.id, first.noStatement)
	}

	return cmp.Or(f.requests.why, f.backlogs.whyIgnored(), f.exchange.whyHeldBack())
}

// Take returns what is to be done since it was called last.
func (f *Friends) Take() FriendEffects {
	sends, ended := f.exchange.take()
	return FriendEffects{Sends: sends, Asks: f.requests.take(), Ended: ended}
}

// Receive takes a message. After an error the connection is to be ended.
func (f *Friends) Receive(from PeerID, message friend.Message) error {
	l := f.links.find(from)
	if l == nil {
		return nil
	}

	l.spent += f.exchange.costOf(&message)

	// Flow control: after a message with More, its sender waits for Next.
	l.waiting = l.waiting && !message.Next
	if message.More {
		f.exchange.send(l, friend.Message{Next: true})
	}
	if message.Hello != nil {
		f.exchange.takeHello(l, message.Hello)
	}
	if message.Inventory != nil {
		f.exchange.takeInventory(l, message.Inventory.Haves)
	}

	if f.identity.proof() == nil {
		return nil
	}

	for _, stated := range message.Stated {
		// It may wait for its series, and must not keep a message in memory that a friend has padded.
		stated = friend.Stated{Statement: slices.Clone(stated.Statement), State: slices.Clone(stated.State)}
		s, err := f.identity.judge.Statement(stated)
		if err != nil {
			return l.blame("statement", err)
		}

		f.exchange.collect(l, &pendingStatement{Stated: stated, statement: s})
	}

	// An offer has all statements before any unit. So the series goes on only if More is set and no unit has come yet.
	if isOffer := message.Hello == nil && message.Inventory == nil && !message.Next; isOffer {
		l.inSeries = message.More && len(message.Units) == 0
		if !l.inSeries {
			f.endSeries(l)
		}
	}

	f.carrier.sweepIfDue()
	for _, signed := range message.Units {
		if err := f.exchange.takeUnit(l, signed); err != nil {
			return l.blame("change", err)
		}
	}

	return nil
}

// endSeries takes the statements of a series that need not wait. The friend is charged time for those that are left
// (friends_pace.go), because each of its messages makes the device check them again.
func (f *Friends) endSeries(l *friendLink) {
	f.exchange.takeSeries(l)
	if len(l.series) == 0 {
		return
	}

	l.spent += time.Duration(l.checked) * reviewCostEach
	for _, next := range l.series {
		l.spent += time.Duration(len(next.State)) * byteCost
	}

	if l.peer { // its bases may have the rest
		f.backlogs.readAll()
		f.m.peerInput.retryArrivals()
	}
}

// step is the part of Machine.Take that concerns friends. It notices a new session or tick, sweeps, and sends the requests
// and offers that are due.
func (f *Friends) step() {
	if !f.carrier.started {
		return
	}

	if f.statements.session != f.m.silo.number {
		f.requests.changeSession()
	}

	f.backlogs.step()
	if f.dueWork.ticks != f.m.clock.ticks {
		f.dueWork.tick(f.m.clock.ticks)
		f.exchange.tick()
		f.requests.tick()

		if len(f.units.byEntry) > f.m.logs.pending { // some have left their logs
			f.dueWork.sweepLater()
		}
	}

	// Friends have brought units of this principal. The device may have learnt since that such a group was refused.
	if f.carrier.bytes[f.identity.owner] > 0 {
		f.units.giveUp(f.carrier.refusedHere)
	}

	f.carrier.sweepIfDue()
	f.removals.review()
	f.requests.send()

	for _, l := range f.links.all {
		f.exchange.offer(l)
	}
}

func (f *Friends) idle() bool {
	nothingToAsk := len(f.units.all)+len(f.statements.outdated) == 0 && f.requests.idle()
	return len(f.links.all) == 0 && (f.statements.session == 0 || nothingToAsk)
}

// dueWork is what the next step of Friends has to do. Any part may add to it.
type dueWork struct {
	ticks    int    // of the machine, at the last step
	progress uint64 // counts the events after which a change or a message may fit that did not before
	sweep    bool   // carrier.sweep is due
	handIn   bool   // there may be changes of friends to hand in
}

func (a *dueWork) tick(ticks int) { a.ticks = ticks }
func (a *dueWork) progressed()    { a.progress++ }
func (a *dueWork) sweepLater()    { a.sweep = true }
func (a *dueWork) swept()         { a.sweep = false }
func (a *dueWork) handInLater()   { a.handIn = true }
func (a *dueWork) handedInAll()   { a.handIn = false }
