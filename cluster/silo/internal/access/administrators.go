package access

import (
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
)

// Administrators distinguishes administrators from other senders. Its fields are those of silo.Config.
type Administrators struct {
	Names     []string // Config.Operators
	TLS       actor.TLS
	Secret    string
	Listen    string
	Simulated bool // the network is in memory
}

// Include reports whether a sender is an administrator. With TLS it must count as a silo, or have a certificate with a name in
// Config.Operators. With only a secret it must know the secret, and so count as a silo. Without either, every sender is an
// administrator if no other machine can reach the address that this silo listens on.
func (o Administrators) Include(from actor.Peer) bool {
	switch {
	case !o.TLS.IsZero():
		return from.Silo || from.Principal != "" && slices.Contains(o.Names, from.Principal)
	case o.Secret != "":
		return from.Silo
	}

	return o.Simulated || actor.Loopback(o.Listen)
}

// Denial returns the message for a sender that Include has refused. It explains how to authenticate as an administrator.
func (o Administrators) Denial(from actor.Peer) string {
	switch {
	case !o.TLS.IsZero():
		return fmt.Sprintf("%q is not an administrator: add that name to Config.Operators of all silos, or use a silo's certificate and the cluster's secret",
			from.Principal)
	case o.Secret != "":
		return "an administrator must authenticate with the cluster's secret"
	}

	return "this silo can be reached from other machines, and has neither TLS nor a Secret by which an administrator could authenticate: give it one of them"
}

// Refused returns the reply to an administrator's command that is not executed.
func Refused(status link.AdminStatus, format string, args ...any) *link.AdminReply {
	return &link.AdminReply{Status: status, Detail: fmt.Sprintf(format, args...)}
}
