package device

import (
	"testing"

	"github.com/martinelli-go/martinelli/crdt/decodetest"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func TestGoldenBytes(t *testing.T) {
	t.Parallel()
	decodetest.Golden(t, "Message", func(m Message) []byte { m.Share = nil; return m.Append(nil) }, DecodeMessage)
	decodetest.Golden(t, "Message/device", func(m Message) []byte { m.Share = nil; return m.Append(nil) }, DecodeOfDevice)
	decodetest.Golden(t, "Message/share", func(s *Share) []byte { return (&Message{Share: s}).Append(nil) }, DecodeMessage)

	m := New(Config{MaxAcknowledged: 1 << 20, Now: func() int64 { return 77 }})
	last := func() []byte { return m.out.Records[len(m.out.Records)-1].Value }
	decodetest.Golden(t, "StoredBatch", func(c commit.Change, ahead bool) []byte {
		m.acknowledge(&variable{}, []*entry{{Change: c, own: true, ahead: ahead}}, nil)
		return last()
	}, decodeBatch)
	decodetest.Golden(t, "Share+LeftoverEnd", func(id wire.ID, principal string) []byte {
		m.keepLeftover(&Share{Variable: id, Deltas: [][]byte{{1}}}, principal)
		return last()
	}, func(b []byte, to *Machine) error { return to.loadLeftover(placeKey(leftoverPrefix, 1), b) })
	decodetest.Golden(t, "Meta", func(v meta) []byte { m.meta = v; m.storeMeta(); return last() }, (*Machine).loadMeta)
	decodetest.Golden(t, "Header", func(v *variable) []byte { m.storeHeader(v); return last() }, (*variable).loadHeader)
	decodetest.Golden(t, "StoredChange", (*entry).encode, func(b []byte) (string, []*entry, error) {
		to := New(Config{})
		err := to.loadChange(placeKey(returningPrefix, 1), b)
		for _, v := range to.variables {
			return to.returnsTo, v.back, err
		}
		return "", nil, err
	})
}
