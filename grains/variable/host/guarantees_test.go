package host

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	declare "github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// oldBuilds makes some silos answer as builds do that know neither the requests after opSinceMany nor any guarantees.
type oldBuilds struct {
	wires
	nodes []int
}

func (o oldBuilds) Request(ctx context.Context, to view.SiloID, payload []byte) ([]byte, error) {
	if !slices.Contains(o.nodes, o.index(to)) {
		return o.wires.Request(ctx, to, payload)
	}
	if op := payload[1]; op > opSinceMany {
		return Refused(fmt.Errorf("request %d: %w", op, wire.ErrUnsupported)), nil
	}

	r, err := decodeRequest(payload)
	if err != nil {
		return nil, err
	}

	r.guarantees = guarantees{}
	return o.wires.Request(ctx, to, r.append(nil))
}

func TestOldBuildsRefuseDemandsAndNewOnesServeThem(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, w *world) {
		level := declare.WithLevel(t.Context(), wire.Majority)
		session := newSession(t)
		use := func(old ...int) []error {
			n := count.At(w.through(oldBuilds{wires{w, -1, 0}, old}), "k")
			_, atLevel := n.Value(level)
			_, inSession := n.Value(session)
			errs := []error{atLevel, inSession, n.Add(level, 1), n.Add(session, 1), n.AddOnce(t.Context(), new(declare.Once), 1)}
			for _, err := range n.Watch(t.Context(), nil) {
				return append(errs, err)
			}

			panic("a watch ends with an error")
		}

		for _, err := range use(0, 1, 2) {
			requireNotExecuted(t, err)
		}

		require.NoError(t, errors.Join(use(w.first(theCount))...))
		w.synced()
		require.EqualValues(t, 3, value(t, w.host(0), theCount))
	})
}

func TestClientsCannotMakeTheRequestsOfSilos(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(t *testing.T, w *world) {
		for _, op := range []uint64{opFollowing, opCompareHash, opDiffer, opConfirmStamps, opBorrow} {
			_, err := at(t, w.host(0), op, wire.NewID(seats.Name, ""), nil)
			require.ErrorContains(t, err, "only silos make it")
		}
	})
}
