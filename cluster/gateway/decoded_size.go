package gateway

import (
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/internal/quota"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A few bytes on the wire can decode to a large amount of memory, for instance a long list of empty structs. So the silo checks
// the decoded size of a call's arguments, or of an operation, before anything uses them. wire.WeighCall and wire.WeighOperation
// compute it with package meter. This file counts that size as the principal's Memory while the request runs.

// decodedMemory is the memory that one request decodes to. It counts against the session's memory quota (session.Budget) until
// release.
type decodedMemory struct {
	node     *Guest
	body     int // the encoded size of the request, which the quota counts already
	bytes    int
	releases []func()
	small    bool // it is counted in Host.smallCallCount
}

var errRequestTooLarge = fmt.Errorf("the request takes more memory than the principal may have. Send fewer elements at a time, or raise Quota.Memory: %w: %w",
	wire.ErrTooLarge, wire.ErrNotExecuted)

func (w *decodedMemory) scale(maxMessage int) meter.Scale {
	s := meter.For(maxMessage)
	s.Reserve = w.reserve
	return s
}

// reserve makes sure that at least total bytes are counted. It reserves an eighth more, so that it rarely has to reserve again. A
// total that can never fit the quota is ErrTooLarge, so that the client does not try again.
func (w *decodedMemory) reserve(total int) error {
	if total <= w.bytes {
		return nil
	}

	want := total + total/8
	if s := w.node.sessionQuota; s != nil {
		if limit := s.account.Limit(quota.Memory); limit > 0 {
			// The request's bytes are already counted. Also leave space for meter.Free, the size up to which the check reserves
			// nothing.
			want = int(min(int64(want), limit-int64(w.body+meter.Free)))
			if want < total {
				return errRequestTooLarge
			}
		}
	}

	release, err := w.node.Session.Hold(want - w.bytes)
	if err == nil {
		w.bytes, w.releases = want, append(w.releases, release)
	}

	return err
}

// Measuring even a small struct by decoding it takes a tenth of the time of an API session's call. So up to maxSmallCalls concurrent
// calls of API sessions count against no quota, if they have at most maxSmallBody bytes and decode to at most about maxSmallDecodedSize.
// The types of their arguments usually prove that limit without decoding.
const maxSmallCalls, maxSmallBody, maxSmallDecodedSize = 64, 1 << 10, 256 << 10

func (w *decodedMemory) checkCallSize(k wire.Kind, r *protocol.Request, maxMessage int) error {
	if v := w.node.apiSession; v != nil && len(r.Body) <= maxSmallBody {
		w.small = v.host.smallCallCount.Add(1) <= maxSmallCalls && wire.WeighCall(k, r.Method.Number, r.Body, meter.Scale{Spare: maxSmallDecodedSize}) == nil
		if w.small {
			return nil
		}
		v.host.smallCallCount.Add(-1)
	}

	return wire.WeighCall(k, r.Method.Number, r.Body, w.scale(maxMessage))
}

func (w *decodedMemory) release() {
	if w.small {
		w.node.apiSession.host.smallCallCount.Add(-1)
	}

	for _, release := range w.releases {
		release()
	}
}

// checkOperationSize checks the decoded size of an operation on a variable of kind k. If k is not a variable, other checks refuse
// the operation.
func checkOperationSize(k wire.Kind, op []byte, s meter.Scale) error {
	if v := k.Variable(); v != nil {
		return wire.WeighOperation(v.Lattice, op, s)
	}
	return nil
}
