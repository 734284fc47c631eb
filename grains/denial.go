package grains

import "github.com/martinelli-go/martinelli/grains/wire"

// DenialReason returns the message with which a rule or an authorization hook of the application has refused a call, a write or a
// read. That is the text of the error that the rule returned, without the names of the principal and the request. Show it to the
// user.
//
// If the rules refused without an error, the message comes from the framework, such as "no rule allows it". The result is "" if
// err is not an [ErrDenied], or if a rule could not decide.
func DenialReason(err error) string { return wire.DenialReason(err) }
