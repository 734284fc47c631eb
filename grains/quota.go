package grains

import "github.com/martinelli-go/martinelli/grains/wire"

// OverQuota is the error of a request from a device or a WebSocket client whose principal has used up a quota at the silo. The
// request did not run. Its fields and methods are:
//   - [wire.OverQuota.Quota] names the field of silo.Quota that was exceeded, such as "Calls".
//   - [wire.OverQuota.Wait] is how long to wait before the next attempt.
//   - [wire.OverQuota.Error] returns the message.
//   - [wire.OverQuota.Unwrap] returns [ErrOverloaded], so the error matches it.
//
// Devices and clients wait and retry automatically. They return the error if their context would end first, or if the wait is
// longer than 30 seconds.
type OverQuota = wire.OverQuota
