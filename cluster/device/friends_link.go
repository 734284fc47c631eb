package device

import (
	"fmt"
	"slices"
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
	grants []grant.Grant // of that hello
	shown  [][]byte      // the grants of the device's last hello
	spent  time.Duration // see [Friends.Pause]

	// What the other side has, or was sent. These are nil until its inventory comes.
	statements map[wire.ID]friend.Version
	numbers    map[sequenceID]uint64

	owed        []wire.ID // variables whose statements it may lack
	offeredUpTo uint64    // the unit.order up to which units were offered
	waiting     bool      // the device waits for the other side's Next
	sentMore    bool      // the device's last message has promised another

	// See friends_series.go.
	series   map[wire.ID]*pendingStatement // its statements that are not taken yet
	inSeries bool                          // more of them are to come
	checked  int                           // how many ties and variables the last check of the series went through

	missed bool   // it has sent what the device could not use then, so it is to get another inventory
	told   uint64 // exchange.news at the device's last inventory
	due    int    // the tick at which a change that it has sent is no longer dated in the future; 0 for none
}

// has notes that the other side has a unit, so that it is not sent there.
func (l *friendLink) has(u *unit) {
	if l.numbers == nil {
		return
	}

	if len(l.numbers) > 2*friend.MaxHaves {
		clear(l.numbers)
	}

	for _, one := range u.members {
		l.numbers[one.sequence] = max(l.numbers[one.sequence], one.Number)
	}
}

func (l *friendLink) blame(what string, err error) error {
	return fmt.Errorf("a device of %q has sent a false %s: %w", l.who.Principal, what, err)
}

// linkSet has the connections of Friends. Other parts tell it what all of them have to send or to ask for again. For their messages,
// see exchange.
type linkSet struct {
	*env

	all []*friendLink
}

// Connected returns the principal of each connection that is not to a peer.
func (f *Friends) Connected() (principals []string) {
	for _, l := range f.links.all {
		if !l.peer {
			principals = append(principals, l.who.Principal)
		}
	}

	return principals
}

func (ls *linkSet) add(l *friendLink) {
	ls.all = append(ls.all, l)
	ls.out.wake()
}

// find returns nil if the connection has ended.
func (ls *linkSet) find(id PeerID) *friendLink {
	if i := slices.IndexFunc(ls.all, func(l *friendLink) bool { return l.id == id }); i >= 0 {
		return ls.all[i]
	}
	return nil
}

// Part ends a connection.
func (f *Friends) Part(id PeerID) { f.links.remove(id) }

// remove is [Friends.Part].
func (ls *linkSet) remove(id PeerID) {
	ls.all = slices.DeleteFunc(ls.all, func(l *friendLink) bool { return l.id == id })
	ls.out.wake()
}

// askAgain has each friend get another inventory, because the device has dropped something that a friend may have sent.
func (ls *linkSet) askAgain() {
	for _, l := range ls.all {
		l.missed = true
	}
}

// offerStatement has a new statement of a variable offered to all.
func (ls *linkSet) offerStatement(id wire.ID) {
	for _, l := range ls.all {
		if l.numbers != nil && !slices.Contains(l.owed, id) {
			l.owed = append(l.owed, id)
		}
	}
}

// offerUnits has each friend offered all units that it lacks, also those that were passed over.
func (ls *linkSet) offerUnits() {
	for _, l := range ls.all {
		l.offeredUpTo = 0
	}
}

// resendUnits has each friend offered all units, also those that it was sent.
func (ls *linkSet) resendUnits() {
	for _, l := range ls.all {
		clear(l.numbers)
	}
	ls.offerUnits()
}
