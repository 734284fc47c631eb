package device

import (
	"testing"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/decodetest"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func TestGoldenBytes(t *testing.T) {
	t.Parallel()

	// Made-up changes and receipts are invalid, and package commit has their samples.
	c := commit.Change{Opening: commit.Opening{Name: crdt.FirstOpening + 1, Born: 1}, Variable: wire.NewID("k", "v"), Number: 1, Op: []byte("op")}
	receipts := []Receipt{{Opening: c.Opening.Name, Receipt: commit.Receipt{Count: 3}}, {Opening: c.Opening.Name + 1, Untold: 2}}
	message := func(m Message) []byte {
		if m.HandIn != nil {
			m.HandIn.Changes = []commit.Change{c}
		}
		if m.Handed != nil {
			m.Handed.Sequences = nil
		}

		if m.Share != nil {
			m.Share.Changes = []commit.Change{c, c}
			m.Share.Receipts = receipts
		}

		if m.Group != nil {
			m.Group.Changes = []commit.Change{c}
		}

		return m.Append(nil)
	}

	decodetest.Golden(t, "Message", message, DecodeMessage)
	decodetest.Golden(t, "Message/device", message, DecodeOfDevice)

	m := New(Config{MaxAcknowledged: 1 << 20, Now: func() int64 { return 77 }})
	last := func() []byte { return m.out.effects.Records[len(m.out.effects.Records)-1].Value }
	decodetest.Golden(t, "StoredBatch", func(ahead bool) []byte {
		m.acked.keep(&variable{}, []*entry{{Change: c, own: true, ahead: ahead}}, nil)
		return last()
	}, decodeBatch)

	decodetest.Golden(t, "Share+LeftoverEnd", func(id wire.ID, principal string) []byte {
		m.leftovers.keep(&Share{Variable: id, Deltas: [][]byte{{1}}}, principal)
		return last()
	}, func(b []byte, to *leftoverList) error { return to.load(numberedKey(leftoverPrefix, 1), b) })

	decodetest.Golden(t, "Prefix", putPrefix, consumePrefix)
	decodetest.Golden(t, "Meta", func(v meta) []byte {
		m.meta.meta = v
		m.meta.store()
		return last()
	}, (*metaRecord).load)

	decodetest.Golden(t, "Header", func(v *variable) []byte {
		v.receipts = receipts
		v.answered = receipts[:1]
		m.vars.storeMetadata(v)
		return last()
	}, (*variable).loadMetadata)

	decodetest.Golden(t, "StoredChange", func(e *entry, owner string) []byte {
		group := e.Group
		e.Change = c
		e.Group = group
		return e.encode(owner)
	}, func(b []byte) (string, []*entry, error) {
		to := New(Config{})
		err := to.loadChange(numberedKey(resubmissionPrefix, 1), b)
		for _, v := range to.vars.byID {
			return to.resubmitter.loadedOwner, v.resubmissions, err
		}

		return "", nil, err
	})
}
