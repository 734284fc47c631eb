package silo

import (
	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
)

// Friends says what the devices of different principals may exchange, and for how long. Its fields are GrantTime and Grant. The
// zero value works.
type Friends = gateway.Friends

// Sharing is what Friends.Grant is asked about. Its fields are Principal, Variable and Prefix.
type Sharing = gateway.Sharing

func checkFriends(f *Friends) error {
	if f != nil && (f.GrantTime < 0 || f.GrantTime > grant.MaxTime) {
		return &ConfigError{"Friends", "has a GrantTime that is negative, or more than 30 days. Leave it out for 7 days"}
	}
	return nil
}
