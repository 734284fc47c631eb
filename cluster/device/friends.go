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

// Package edge/friends drives Friends, under the same lock as the Machine. This file wires the components of Friends together,
// loads its records, and dispatches each message from a friend to the components (Receive). The Machine calls step from each Take,
// through friendHooks. doc.go lists the components.
//
// See doc.go for the terms that this file uses.

// FriendsConfig configures Friends. The device's key is generated with the machine's Config.Random, so that function must be
// unpredictable.
type FriendsConfig struct {
	Scheme grant.Scheme
	// MaxBytes limits the size of the changes from friends that the device keeps. Each principal may use a quarter of it.
	MaxBytes int

	faults friend.Faults
}

// Friends exchanges the shared variables of a Machine with devices of other principals, and trusts none of them.
//
//   - A friend's change is not in any log. It is shown in a layer on top of its variable, under an alias. So it keeps no base
//     from advancing, and cannot be mistaken for a change of this device.
//   - The base of a shared variable advances through statements, which a silo has signed. A statement contains the receipts of
//     all changes in its state. So each change is shown once, regardless of how the change and the state arrived.
//   - The device keeps a friend's change only while it has all dependencies of that change.
//
// Call Start after the machine's Start. After any other method of either type, call the machine's Take, and then [Friends.Take].
type Friends struct {
	m *Machine

	// A component uses only the components that are listed before it, and components of the machine.
	dueWork    dueWork
	identity   identity
	links      linkSet
	shared     sharedSet
	units      unitIndex
	statements statements
	removals   removals
	relay      relay
	exchange   exchange
	backlogs   backlogs
	requests   requests
}

// FriendEffects are what the host of Friends has to do.
type FriendEffects struct {
	Sends []FriendSend
	// Asks are requests for the silo of the current session. The host passes each to Answered, even if it fails.
	Asks []*Ask
	// Ended lists the links whose certificate is no longer valid. The host closes them.
	Ended []PeerID
}

// FriendSend is a message to be sent.
type FriendSend struct {
	To      PeerID
	Message friend.Message
}

// In the record keys of Friends, one of these follows friendsPrefix. The values are messages of package friend.
const (
	identityKey       = "fi" // Identity
	relayedUnitPrefix = 'p'  // followed by a position: Carried
	removalPrefix     = 'r'  // followed by a position: a storedBatch of this package
	statementPrefix   = "fs" // followed by a name: Stated
)

// NewFriends adds support for friends to a machine that has not loaded any records yet.
func NewFriends(m *Machine, c FriendsConfig) *Friends {
	f := &Friends{m: m}
	f.identity = identity{
		env: &m.env, dueWork: &f.dueWork,
		scheme: c.Scheme, faults: c.faults, refusals: map[grant.Scope]error{}, aliases: map[crdt.Actor]crdt.Actor{},
	}

	f.links = linkSet{env: &m.env}
	f.shared = sharedSet{
		env: &m.env, openings: &m.openings, logs: &m.logs, ranges: &m.ranges, visibleState: &m.visibleState, dueWork: &f.dueWork,
		identity: &f.identity, byID: map[wire.ID]*sharedVariable{}, byTag: map[commit.Tag]*sharedVariable{},
	}

	f.units = unitIndex{
		env: &m.env, logs: &m.logs, dueWork: &f.dueWork, identity: &f.identity, shared: &f.shared,
		declined: map[sequenceID]decline{}, bySequence: map[sequenceID][]member{}, byEntry: map[*entry]*unit{},
		insertions: map[textWriter][]insertion{},
	}

	f.statements = statements{
		env: &m.env, openings: &m.openings, groups: &m.groups, logs: &m.logs, fetcher: &m.fetcher, ranges: &m.ranges,
		cuts: &m.cuts, visibleState: &m.visibleState, history: &m.history, bases: &m.bases, dueWork: &f.dueWork, identity: &f.identity,
		links: &f.links, shared: &f.shared, units: &f.units,
		noStatement: map[wire.ID]*sharedVariable{},
	}

	f.removals = removals{
		env: &m.env, openings: &m.openings, logs: &m.logs, dueWork: &f.dueWork, shared: &f.shared,
		logFollowUp: m.logFollowUp, setFollowUp: setFollowUp,
	}

	f.relay = relay{
		env: &m.env, openings: &m.openings, groups: &m.groups, logs: &m.logs, refused: &m.refused, visibleState: &m.visibleState,
		peers: &m.peers, bases: &m.bases, holds: &m.holds, dueWork: &f.dueWork, identity: &f.identity, links: &f.links,
		shared: &f.shared, units: &f.units, statements: &f.statements, removals: &f.removals,
		maxBytes: c.MaxBytes, bytes: map[commit.Owner]int{}, amounts: map[commit.Owner]uint64{},
	}

	f.exchange = exchange{
		env: &m.env, ranges: &m.ranges, cuts: &m.cuts, visibleState: &m.visibleState, bases: &m.bases, holds: &m.holds, dueWork: &f.dueWork,
		identity: &f.identity, links: &f.links, shared: &f.shared, units: &f.units, statements: &f.statements,
		relay: &f.relay, busyUntil: map[string]int64{},
	}

	f.backlogs = backlogs{
		env: &m.env, peers: &m.peers, peerInput: &m.peerInput, dueWork: &f.dueWork, identity: &f.identity, links: &f.links,
		shared: &f.shared, relay: &f.relay, exchange: &f.exchange,
		byPeer: map[*peer]*backlog{},
	}

	f.requests = requests{
		env: &m.env, pusher: &m.pusher, dueWork: &f.dueWork, identity: &f.identity, shared: &f.shared, units: &f.units,
		statements: &f.statements, relay: &f.relay, exchange: &f.exchange,
	}

	m.friends = &friendHooks{
		lifecycle: f, peers: &f.backlogs, bases: &f.statements, shared: &f.shared, logs: &f.relay, pusher: &f.requests, removals: &f.removals,
	}

	return f
}

func (f *Friends) load(key string, value []byte) error {
	switch {
	case key == identityKey:
		return f.identity.load(value)
	case len(key) == 10 && key[1] == relayedUnitPrefix:
		return f.units.load(binary.BigEndian.Uint64([]byte(key[2:])), value)
	case len(key) == 10 && key[1] == removalPrefix:
		return f.removals.load(binary.BigEndian.Uint64([]byte(key[2:])), value)
	case len(key) > 2 && key[:2] == statementPrefix:
		return f.shared.loadStatement(value)
	}

	return nil
}

// Start completes the loading, and builds the in-memory state from the loaded records.
func (f *Friends) Start() {
	f.identity.identify()
	if len(f.identity.stored.Seed) == 0 || f.identity.stored.Owner != f.m.meta.owner() { // the store may have started over under an earlier release
		f.startedOver()
	}

	f.identity.decode()
	for _, c := range f.shared.sorted() {
		// A statement tells which changes the base contains. That holds only if the loaded base includes the statement's whole
		// state.
		if v := f.m.vars.byID[c.id]; v == nil || !v.complete || len(c.signed.State) > 0 && !v.baseState().Covers(c.signed.State) {
			f.shared.dropStatement(c)
		}
	}

	f.relay.start()
}

// startedOver discards everything except the list of scopes to share. The authors of the friends' changes still have them.
func (f *Friends) startedOver() {
	f.identity.newKey()
	for _, c := range f.shared.sorted() {
		f.shared.dropStatement(c)
		f.shared.dropRemovals(c)
	}

	f.units.abandon(func(*unit) bool { return true })
	f.Forget()
}

// Forget drops the certificate and the grants, because a silo has refused the login.
func (f *Friends) Forget() {
	f.identity.dropSigned()
	f.exchange.identityChanged()
}

// Share makes the device exchange the variables that it holds within a scope, as soon as a silo has granted the scope.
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

// Unshare undoes Share. The changes of friends that the device has are still shown and pushed.
func (f *Friends) Unshare(s grant.Scope) {
	if i := f.identity.shareOf(s); i >= 0 {
		f.identity.removeShare(i)
		f.exchange.identityChanged()
	}
}

// ErrNoFriends means that the silo does not support friends.
var ErrNoFriends = fmt.Errorf("the silo serves no friends. Set silo.Config.Friends, on silos of this release: %w", wire.ErrUnsupported)

// Shares reports whether the device could exchange a scope if it lost its silo now. If it returns an error, waiting does not
// help.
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

		// A variable is ready if the silo will not issue a statement for it, if its statement accounts for its base, or if it is
		// empty and no statement is available yet.
		ready = c.noStatement != "" || c.statement != nil && !c.unknownChanges || (!f.m.silo.online() || v.awaitsPermission) && isEmpty(v)
	}

	if !ready && f.statements.unsupported != nil {
		return false, f.statements.unsupported
	}

	return ready, nil
}

// Why returns the reason why something that is shared is not exchanged or not pushed, or "" if no problem is known.
func (f *Friends) Why() string {
	if f.identity.damaged != nil {
		return fmt.Sprintf("the device cannot connect to friends until it has reached a silo, because its grants or revocations are damaged: %v",
			f.identity.damaged)
	}
	if f.statements.unsupported != nil && len(f.identity.stored.Shares) > 0 {
		return f.statements.unsupported.Error()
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

	return cmp.Or(f.requests.lastFailure, f.backlogs.ignoredReason(), f.exchange.heldBackReason())
}

// Take returns the effects that have accumulated since the last call.
func (f *Friends) Take() FriendEffects {
	sends, ended := f.exchange.take()
	return FriendEffects{Sends: sends, Asks: f.requests.take(), Ended: ended}
}

// Receive handles a message from a friend. After an error the host must close the connection.
func (f *Friends) Receive(from PeerID, message friend.Message) error {
	l := f.links.find(from)
	if l == nil {
		return nil
	}

	l.cost += f.exchange.costOf(&message)

	// Flow control: a sender sets More if it has more to send, and then waits for a message with Next.
	l.awaitsNext = l.awaitsNext && !message.Next
	if message.More {
		f.exchange.send(l, friend.Message{Next: true})
	}
	if message.Hello != nil {
		f.exchange.handleHello(l, message.Hello)
	}
	if message.Inventory != nil {
		f.exchange.handleInventory(l, message.Inventory.Haves)
	}

	if f.identity.validCredentials() == nil {
		return nil
	}

	for _, stated := range message.Stated { // each element is a signed statement with its state
		// Copy the statement. It may wait for its batch, and must not keep a message in memory that a friend has padded.
		stated = friend.Stated{Statement: slices.Clone(stated.Statement), State: slices.Clone(stated.State)}
		s, err := f.identity.verifier.Statement(stated)
		if err != nil {
			return l.invalidError("statement", err)
		}

		f.exchange.collect(l, &pendingStatement{Stated: stated, statement: s})
	}

	// An offer sends all statements before any unit. So the batch continues only if More is set and no unit has arrived yet.
	if isOffer := message.Hello == nil && message.Inventory == nil && !message.Next; isOffer {
		l.inStatementBatch = message.More && len(message.Units) == 0
		if !l.inStatementBatch {
			f.endStatementBatch(l)
		}
	}

	f.relay.sweepIfDue()
	for _, signed := range message.Units {
		if err := f.exchange.handleUnit(l, signed); err != nil {
			return l.invalidError("change", err)
		}
	}

	return nil
}

// endStatementBatch applies those statements of a batch that do not have to wait. The remaining ones count against the friend's rate
// limit (friends_rate_limit.go), because each further message from the friend makes the device check them again.
func (f *Friends) endStatementBatch(l *friendLink) {
	f.exchange.applyStatementBatch(l)
	if len(l.statementBatch) == 0 {
		return
	}

	l.cost += time.Duration(l.lastCheckSize) * scanCostEach
	for _, next := range l.statementBatch {
		l.cost += time.Duration(len(next.State)) * byteCost
	}

	if l.peer { // the peer's bases may contain the rest of the groups
		f.backlogs.readAll()
		f.m.peerInput.retryUpdates()
	}
}

// step is the part of Machine.Take that concerns friends. It detects a new session or tick, sweeps, and sends the requests and
// offers that are due.
func (f *Friends) step() {
	if !f.relay.started {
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

		if len(f.units.byEntry) > f.m.logs.pending { // some entries have been removed from their logs
			f.dueWork.sweepLater()
		}
	}

	// The device has received units of its own principal from friends. It may have learnt since then that such a group was
	// refused.
	if f.relay.bytes[f.identity.owner] > 0 {
		f.units.abandon(f.relay.isKnownRefused)
	}

	f.relay.sweepIfDue()
	f.removals.recheck()
	f.requests.send()

	for _, l := range f.links.all {
		f.exchange.offer(l)
	}
}

func (f *Friends) idle() bool {
	nothingToAsk := len(f.units.all)+len(f.statements.outdated) == 0 && f.requests.idle()
	return len(f.links.all) == 0 && (f.statements.session == 0 || nothingToAsk)
}

// dueWork is what the next step of Friends has to do. Any component may add to it.
type dueWork struct {
	ticks    int    // the machine's tick count at the last step
	progress uint64 // counts the events that may make a previously unusable change or message usable
	sweep    bool   // relay.sweep is due
	push     bool   // there may be changes from friends to push
}

func (a *dueWork) tick(ticks int) { a.ticks = ticks }
func (a *dueWork) progressed()    { a.progress++ }
func (a *dueWork) sweepLater()    { a.sweep = true }
func (a *dueWork) swept()         { a.sweep = false }
func (a *dueWork) pushLater()     { a.push = true }
func (a *dueWork) pushedAll()     { a.push = false }
