package access

import (
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
)

// Operators tells operators from others. Its fields are those of silo.Config.
type Operators struct {
	Names     []string // Config.Operators
	TLS       actor.TLS
	Secret    string
	Listen    string
	Simulated bool // the network is in memory
}

// Operates says whether somebody may change which silos there are. It has to be shown: by the secret or a
// silo's certificate, which make a silo of who asks, or by a certificate with a name in Config.Operators.
// Without either, the address that is listened on must be one that no other machine reaches.
func (o Operators) Operates(from actor.Peer) bool {
	switch {
	case !o.TLS.IsZero():
		return from.Silo || from.Principal != "" && slices.Contains(o.Names, from.Principal)
	case o.Secret != "":
		return from.Silo
	}
	return o.Simulated || actor.Loopback(o.Listen)
}

// Denial says what would have shown that somebody is an operator.
func (o Operators) Denial(from actor.Peer) string {
	switch {
	case !o.TLS.IsZero():
		return fmt.Sprintf("%q is not an operator: add that name to Config.Operators of all silos, or use a silo's certificate and the cluster's secret", from.Principal)
	case o.Secret != "":
		return "an operator shows the cluster's secret"
	}
	return "this silo can be reached from other machines, and has neither TLS nor a Secret by which an operator could show to be one: give it one of them"
}

// Refused is the reply to an operator's order that is not carried out.
func Refused(status link.AdminStatus, format string, args ...any) *link.AdminReply {
	return &link.AdminReply{Status: status, Detail: fmt.Sprintf(format, args...)}
}
