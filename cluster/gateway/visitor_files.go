package gateway

import (
	"context"

	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// BeginFile counts a request about a file against the quotas, and then calls MayUseFile.
func (v *Visitor) BeginFile(ctx context.Context, file wire.ID, writes bool) error {
	r := &protocol.Request{To: file, Method: wire.MethodInfo{Traits: wire.Traits{ReadOnly: !writes}}}
	return v.serveWithQuota(ctx, session.ServiceCalls, r, func(ctx context.Context, _ *protocol.Request) protocol.Reply {
		return protocol.Reply{Error: v.MayUseFile(ctx, file, writes)}
	}).Error
}

// MayUseFile returns an error if the rules and authorization hooks do not let the API session (the Visitor) read or write a file.
// They see the file as a variable.
func (v *Visitor) MayUseFile(ctx context.Context, file wire.ID, writes bool) (err error) {
	defer v.recoverPanic(session.ServiceCalls, &err)
	if writes {
		return v.node.MayWrite(ctx, file)
	}
	return v.node.MayRead(ctx, wire.Reading{Variable: file})
}
