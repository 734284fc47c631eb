package check

import (
	"go/token"
	"go/types"
	"strconv"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file handles //grain:worker, which makes an implementation a stateless worker. A call of such a grain runs on the silo
// that makes it, in any of several activations of its key. checker.readImpl calls both functions.

// maxWorkers is the largest number that //grain:worker accepts.
const maxWorkers = 1000

// AsManyAsCPUs is Impl.Workers for a directive without a number. The silo then uses wire.DefaultWorkers.
const AsManyAsCPUs = maxWorkers + 1

// readWorkers reads how many activations of a key may run at a time on a silo. It returns 0 for an implementation that is not a
// worker.
func (c *checker) readWorkers(pos token.Pos) int {
	if c.directives.has(pos, "//grain:", "worker") {
		return AsManyAsCPUs
	}

	directive := c.directives.withArgument(pos, "worker")
	if directive == nil {
		return 0
	}
	n, err := strconv.Atoi(directive.arg)
	if err != nil || n < 1 || n > maxWorkers {
		c.report(directive.pos, "//grain:worker %s: it says how many activations of a key may run at a time on a silo, from 1 to %d: //grain:worker 8",
			directive.arg, maxWorkers)
		return 1 // still a worker, so that its other problems are reported too
	}
	return n
}

// checkStateless reports the features that a stateless worker cannot have, because any of its activations may receive a call.
func (c *checker) checkStateless(t *types.TypeName, m *Impl, iface *types.Named) {
	if m.Workers == 0 {
		return
	}

	const fix = "remove //grain:worker, or move it to a grain that the worker calls"
	for _, s := range m.States {
		c.report(s.Pos, "field %s of %s is saved, and %s is a //grain:worker: its activations run at the same time, on all silos, "+
			"and would overwrite each other's: %s", s.Name, m.Name, m.Name, fix)
	}

	for _, f := range c.interfaceMethods(iface) {
		switch fullName := c.typeString(iface) + "." + f.Name(); {
		case returnsIterator(f.Signature().Results()) || grpcStream(f.Signature()) != nil:
			c.report(t.Pos(), "method %s returns an iterator, and %s is a //grain:worker: an iterator is read by several calls, "+
				"which would reach different activations: %s", fullName, m.Name, fix)
		case c.directives.find(f.Pos(), "//grain:", "reminder") != nil, c.directives.find(f.Pos(), "//grain:", "durable") != nil:
			c.report(t.Pos(), "method %s is called by what the grain has stored, and %s is a //grain:worker, which stores nothing: %s", fullName, m.Name, fix)
		case isOrdered(c, f):
			c.report(t.Pos(), "method %s is //grain:ordered, and %s is a //grain:worker, whose activations run at the same time: %s", fullName, m.Name, fix)
		}
	}

	if o, _, _ := types.LookupFieldOrMethod(types.NewPointer(t.Type()), false, t.Pkg(), "HandOver"); o != nil {
		if ifaceMethod, _, _ := types.LookupFieldOrMethod(iface, false, t.Pkg(), "HandOver"); ifaceMethod == nil && load.Upper(o.Name()) == o.Name() {
			c.report(o.Pos(), "method HandOver of %s would never be called, because a //grain:worker does not move: remove it and TakeOver", m.Name)
		}
	}
}
