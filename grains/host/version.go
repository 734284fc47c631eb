package host

import (
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// During an upgrade, a caller and a silo may have different builds of a grain's interface. Host.serve uses these functions
// to refuse the calls that this silo cannot understand, with errors that name both versions.

// refuseOtherBuild answers a call that this silo's build cannot serve, because the caller was compiled with another interface of
// the kind. It returns nil if this build can serve the call. Two builds understand each other if their interfaces have the same
// lineage, which means that their lock files have a common history. Then the numbers of methods and fields mean the same on both
// sides.
func (h *Host) refuseOtherBuild(req *link.CallRequest, kind *wire.GrainKind, method wire.Handler) *link.CallReply {
	var own wire.Interface
	if kind.Of != nil {
		own = *kind.Of
	}

	switch {
	case !own.Related(req.Of) && !h.faults.skipCompatCheck.On():
		return &link.CallReply{Status: link.StatusIncompatible, Detail: fmt.Sprintf(
			"%s, and numbers of methods and fields mean other things in the two (lineage %016x there, %016x here): "+
				"build both from one history of the file grain_gen.lock",
			h.versions(req, own), req.Of.Lineage, own.Lineage)}
	case method == nil:
		return &link.CallReply{Status: link.StatusNoMethod, Detail: fmt.Sprintf(
			"%s, which has no method number %d: finish the upgrade of the silos, if the caller is newer, or rebuild the caller, if the method was removed",
			h.versions(req, own), req.Method)}
	}

	return nil
}

// refuseArguments answers a call whose arguments this silo's build cannot decode.
func (h *Host) refuseArguments(req *link.CallRequest, kind *wire.GrainKind, bad *wire.BadArguments) *link.CallReply {
	var own wire.Interface
	if kind.Of != nil {
		own = *kind.Of
	}
	return &link.CallReply{Status: link.StatusIncompatible, Detail: fmt.Sprintf("%s, which refuses the arguments: %v", h.versions(req, own), bad)}
}

// versions names the interfaces of both sides, for an error.
func (h *Host) versions(req *link.CallRequest, own wire.Interface) string {
	return fmt.Sprintf("the caller has %s of %s, silo %s has %s", req.Of, req.To.Kind(), h.Addr, own)
}
