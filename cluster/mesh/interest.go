package mesh

import (
	"context"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/mesh/internal/spread"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file manages the interest, which is the set of variables that a node holds. To change it, setScope first reads from the
// store the dormant variables (stored, but outside the interest) that are wanted again. Then, under Node.mu, applyInterest gives
// the new set (a spread.Scope) to the state machine, and updates the views and the processes. Open ends with applyInterest too.

// Interest names variables that a node holds. [Variable], [Family], [Key] and [Prefix] create one.
type Interest struct{ keyRange spread.Region }

// MaxInterests bounds the interests of a node.
const MaxInterests = 4096

// Variable is the interest in a single variable.
func Variable[H any](v variable.Var[H]) Interest { return Interest{spread.Region{Kind: v.Name}} }

// Family is the interest in all variables of a family.
func Family[K comparable, H any](f variable.Family[K, H]) Interest { return Prefix(f, "") }

// Prefix is the interest in the variables of a family whose keys, as text, begin with prefix. That includes variables that are
// created later.
func Prefix[K comparable, H any](f variable.Family[K, H], prefix string) Interest {
	return Interest{spread.Region{Kind: f.Name, Key: prefix}}
}

// Key is the interest in one variable of a family.
func Key[K comparable, H any](f variable.Family[K, H], key K) Interest {
	keys, err := wire.KeyCodecFor[K]()
	if err != nil {
		return Family(f) // Open refuses the family, and reports the reason
	}
	return Interest{spread.Region{Kind: f.Name, Key: keys.Text(key), Exact: true}}
}

// scopeOf checks interests and returns their union. An empty list means all variables of the build.
func (b build) scopeOf(interests []Interest) (spread.Scope, error) {
	if len(interests) > MaxInterests {
		return nil, &ConfigError{"Interest", fmt.Sprintf("has %d entries, and the limit is %d: use a Prefix", len(interests), MaxInterests)}
	}

	var keyRanges []spread.Region
	for _, i := range interests {
		if _, known := b.variables[i.keyRange.Kind]; !known {
			return nil, &ConfigError{"Interest", fmt.Sprintf("names variable %q: add its package to Config.Grains", i.keyRange.Kind)}
		}
		if len(i.keyRange.Key) > MaxKey {
			return nil, &ConfigError{"Interest", fmt.Sprintf("has a key of %d bytes: use at most %d", len(i.keyRange.Key), MaxKey)}
		}

		keyRanges = append(keyRanges, i.keyRange)
	}

	if len(interests) == 0 {
		for kind := range b.variables {
			keyRanges = append(keyRanges, spread.Region{Kind: kind})
		}
	}

	return spread.Union(keyRanges), nil
}

// SetInterest replaces Config.Interest. An empty list means all variables. New variables arrive in the background: see
// [Node.Sync]. Variables that the node no longer wants stay in its store until [Node.Prune]. They stay in its memory until a node
// that wants them has stored them. If ctx ends first, the interest is the old or the new one: call it again to be sure.
func (n *Node) SetInterest(ctx context.Context, interests ...Interest) error {
	scope, err := n.scopeOf(interests)
	if err != nil {
		return err
	}
	return n.setScope(ctx, scope)
}

func (n *Node) setScope(ctx context.Context, scope spread.Scope) error {
	return n.changeStore(ctx, func() error {
		stored, err := n.loadDormant(ctx, scope)
		if err != nil {
			return err
		}

		return n.step(func() error {
			if err := ctx.Err(); err != nil { // changeStore may have returned to its caller already
				return err
			}
			if n.machine.Leaving() {
				return ErrClosed
			}

			oldInterest := n.machine.Interest()
			err := n.applyInterest(scope, stored)
			n.scheduler.catchUp()

			for _, id := range n.machine.IDs(scope) {
				if !oldInterest.Has(id) { // the node may only have forwarded it so far, and then the store lacks it
					n.writeBuffer.rewrite(id, n.machine.State(id))
				}
			}

			return err
		})
	})
}

// applyInterest sets the interest. It gives the state machine the states that were read from the store: the state machine keeps
// those that are in the scope, and delivers the others: it sends them to nodes that want them. The caller holds mu.
func (n *Node) applyInterest(scope spread.Scope, stored []storedVariable) (err error) {
	err = n.machine.SetInterest(scope)

	// A variable that is held again may get new writes, so its earlier delivery no longer counts.
	for id := range n.writeBuffer.delivered {
		if scope.Has(id) {
			n.writeBuffer.setDelivered(id, false)
		}
	}

	for _, v := range stored {
		if scope.Has(v.id) {
			err = errors.Join(err, withVariableName(v.id, n.machine.Adopt(v.id, v.state)))
		} else {
			n.machine.Deliver(v.id, v.state)
		}
	}

	// A kind keeps its number in fullyHeldKinds for as long as it is held completely. Views are recomputed from scratch when the
	// number changes.
	n.interestVersion++
	for kind := range n.variables {
		if !scope.Covers(spread.Region{Kind: kind}) {
			delete(n.fullyHeldKinds, kind)
		} else if n.fullyHeldKinds[kind] == 0 {
			n.fullyHeldKinds[kind] = n.interestVersion
		}
	}

	n.changeLogs.dropOutside(scope)
	n.views.HoldingChanged()
	n.scheduler.interestChanged()

	return err
}
