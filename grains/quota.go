package grains

import "github.com/martinelli-go/martinelli/grains/wire"

// OverQuota is the error of a request of a device, or of a client by WebSocket, whose principal has used up a quota at the
// silo. The request did not run, and the error matches [ErrOverloaded]. Its fields are
//
//	Quota string        // the field of silo.Quota, such as "Calls"
//	Wait  time.Duration // how long to wait before the next try
//
// Devices and clients wait and try again by themselves. They return the error when their context would end first, or the
// wait is longer than 30 seconds.
type OverQuota = wire.OverQuota
