package device

import (
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// See doc.go for the terms that this file uses.

// friendLink is one connection to a friend, or to a peer that may have friends too.
type friendLink struct {
	id          PeerID
	peer        bool              // the other side has proved that it belongs to this principal
	certificate grant.Certificate // the certificate that a friend has proved it owns; a hello may renew it
	hello       *friend.Hello
	grants      []grant.Grant // the grants in that hello
	sentGrants  [][]byte      // the grants in the device's last hello
	cost        time.Duration // not yet charged to the rate limit; see [Friends.Pause]

	// What the other side has, or has been sent: the version of each statement, and the number of the last change of each
	// sequence. These are nil until its inventory arrives.
	statements map[wire.ID]friend.Version
	numbers    map[sequenceID]uint64

	statementsToOffer []wire.ID // variables whose statements it may lack
	offeredUpTo       uint64    // the unit.order up to which units were offered
	awaitsNext        bool      // the device sends no more until the other side's message with Next set
	sentMore          bool      // the device's last message had More set, which promises another

	// See friends_batch.go.
	statementBatch   map[wire.ID]*pendingStatement // the other side's statements that have not been applied yet
	inStatementBatch bool                          // more statements of the batch are to come
	lastCheckSize    int                           // how many group dependencies and variables the last check of the batch went through

	needsInventory   bool   // the device could not use something that it received, so it must send another inventory
	inventoryVersion uint64 // exchange.stateVersion at the device's last inventory
	inventoryTick    int    // the tick at which a received change no longer has a future timestamp; 0 if there is none
}

// noteUnit records that the other side has a unit, so that the unit is not sent to it.
func (l *friendLink) noteUnit(u *unit) {
	if l.numbers == nil {
		return
	}

	if len(l.numbers) > 2*friend.MaxHaves {
		clear(l.numbers)
	}

	for _, mem := range u.members {
		l.numbers[mem.sequence] = max(l.numbers[mem.sequence], mem.Number)
	}
}

func (l *friendLink) invalidError(kind string, err error) error {
	return fmt.Errorf("a device of %q has sent an invalid %s: %w", l.certificate.Principal, kind, err)
}

// linkSet contains the connections of Friends. Other components tell it what must be sent again, or requested again, on all
// connections. For the messages, see exchange.
type linkSet struct {
	*env

	all []*friendLink
}

// Connected returns the principal of each connection that is not to a peer.
func (f *Friends) Connected() (principals []string) {
	for _, l := range f.links.all {
		if !l.peer {
			principals = append(principals, l.certificate.Principal)
		}
	}

	return principals
}

func (ls *linkSet) add(l *friendLink) {
	ls.all = append(ls.all, l)
	ls.out.wake()
}

// find returns the link with the given id, or nil if that connection has ended.
func (ls *linkSet) find(id PeerID) *friendLink {
	if i := slices.IndexFunc(ls.all, func(l *friendLink) bool { return l.id == id }); i >= 0 {
		return ls.all[i]
	}
	return nil
}

// Part ends a connection.
func (f *Friends) Part(id PeerID) { f.links.remove(id) }

// remove implements [Friends.Part].
func (ls *linkSet) remove(id PeerID) {
	ls.all = slices.DeleteFunc(ls.all, func(l *friendLink) bool { return l.id == id })
	ls.out.wake()
}

// scheduleInventories schedules another inventory for each friend, because the device has dropped something that a friend may have
// sent.
func (ls *linkSet) scheduleInventories() {
	for _, l := range ls.all {
		l.needsInventory = true
	}
}

// offerStatement schedules a variable's new statement to be offered on all links.
func (ls *linkSet) offerStatement(id wire.ID) {
	for _, l := range ls.all {
		if l.numbers != nil && !slices.Contains(l.statementsToOffer, id) {
			l.statementsToOffer = append(l.statementsToOffer, id)
		}
	}
}

// offerUnits makes the next offers include all units that each friend lacks, even those that were skipped before.
func (ls *linkSet) offerUnits() {
	for _, l := range ls.all {
		l.offeredUpTo = 0
	}
}

// resendUnits makes the next offers include all units, even those that were sent before.
func (ls *linkSet) resendUnits() {
	for _, l := range ls.all {
		clear(l.numbers)
	}
	ls.offerUnits()
}
