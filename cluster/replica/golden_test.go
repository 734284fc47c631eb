package replica

import (
	"testing"

	"github.com/martinelli-go/martinelli/crdt/decodetest"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestGoldenBytes(t *testing.T) {
	t.Parallel()

	type item struct {
		key                  wire.ID
		delta                []byte
		root, replicaSetHash uint64
	}

	frames := func(i item) []frame {
		return []frame{{key: i.key, delta: i.delta, broadcast: &broadcast{root: i.root, replicaSetHash: i.replicaSetHash}}}
	}
	decodetest.Golden(t, "Message/batch", func(i item, id uint64) []byte {
		return (&message{to: 7, trees: true, batch: &batch{1, 2, 3, append(frames(i), frame{broadcast: &broadcast{id: id}, lazy: true}, frame{})}}).encode()
	}, decode)
	decodetest.Golden(t, "Message/note", func(a, b, c []uint64, i item) []byte {
		return (&message{treeControl: &treeControl{a, b, c, frames(i)}}).encode()
	}, decode)
	decodetest.Golden(t, "Message/ack", func(v *ack) []byte { return (&message{ack: v}).encode() }, decode)
	decodetest.Golden(t, "Message/sums", func(v *sums) []byte { return (&message{sums: v}).encode() }, decode)
	decodetest.Golden(t, "Message/pages", func(v *sumsReply) []byte { return (&message{sumsReply: v}).encode() }, decode)
	decodetest.Golden(t, "Message/digests", func(v *digests) []byte { return (&message{digests: v}).encode() }, decode)
	decodetest.Golden(t, "Message/answers", func(v *answers) []byte { return (&message{answers: v}).encode() }, decode)
	decodetest.Golden(t, "Message/totals", func(v *totals) []byte { return (&message{totals: v}).encode() }, decode)
	decodetest.Golden(t, "Message/unequal", func(v *totalsReply) []byte { return (&message{totalsReply: v}).encode() }, decode)
}
