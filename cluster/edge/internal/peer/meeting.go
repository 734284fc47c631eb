package peer

import "context"

// Meeting is one side of a pairing: an attempt to connect two browsers by an invitation.
type Meeting struct {
	// Text must be passed to the other device. It is "" if that device needs nothing more.
	Text string
	// Wait returns when the two devices are connected, or the attempt has failed. friend is the other device's principal, or ""
	// for a device of the same principal.
	Wait func(ctx context.Context) (friend string, err error)
	// End withdraws the invitation, or ends its connection.
	End func()
}
