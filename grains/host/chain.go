package host

import (
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// checkChain applies the length limit for chains of remote calls to a local call that t makes in the transaction branch. Both t
// and branch may be nil. It counts the turns in the same way as turn.links. Grains without location transparency, whose local
// calls need not behave like remote ones, are exempt, because longer chains have always worked within one silo.
func (t *turn) checkChain(callee *wire.GrainKind, branch *link.Branch) error {
	if t == nil || callee.Of == nil || !callee.Of.Transparent {
		return nil
	}

	waiting := 1
	for t.callerTurn != nil && t.isAwaited(branch) {
		t = t.callerTurn
		waiting++
	}
	if t.isAwaited(branch) {
		waiting += len(t.chain)
	}

	return link.CheckChain(waiting)
}
