package grains

import "github.com/martinelli-go/martinelli/grains/wire"

// DenialReason returns the sentence with which a rule or a hook of the application has refused a call, a write or a read: the
// text of the error that the rule has returned, without the names of the principal and the request. Show it to the user.
//
// If rules have refused without an error, the sentence is the framework's, such as "no rule allows it". It is "" if err is no
// [ErrDenied], or if a rule could not decide.
func DenialReason(err error) string { return wire.DenialReason(err) }
