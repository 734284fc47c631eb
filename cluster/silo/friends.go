package silo

import (
	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
)

// Friends configures what the devices of different principals (friends) may exchange offline, and for how long. A silo permits
// each exchange with a signed grant. The zero value works.
//
//	GrantTime time.Duration
//	Grant     func(ctx context.Context, s Sharing) (write bool, err error)
//
// GrantTime is how long after its last contact with a silo a device can sync with friends. A principal that has lost a right can
// use it that long among devices that are offline. Default 7 days, and 30 at most.
//
// Grant is called when a device wants to share something that it may read. An error refuses the request. Unless write is true,
// friends accept no changes from that principal. Grant has five seconds, reads variables through grains.HookOf, and may be
// called twice. Default: a variable is granted as rules and hooks allow, and a range of keys (edge.Range) is refused. A grant for
// a range covers all its keys, even keys that rules would hide.
type Friends = gateway.Friends

// Sharing is the request that Friends.Grant decides on.
//
//	Principal string    // the principal that wants to share
//	Variable  grains.ID // the variable; for a range, the family with the prefix as its key
//	Prefix    bool      // the request is for a range: all keys that begin with the key of Variable
type Sharing = gateway.Sharing

func checkFriends(f *Friends) error {
	if f != nil && (f.GrantTime < 0 || f.GrantTime > grant.MaxTime) {
		return &ConfigError{"Friends", "has a GrantTime that is negative, or more than 30 days. Leave it out for 7 days"}
	}
	return nil
}
