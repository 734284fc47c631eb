package host

import (
	"errors"
	"testing"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/decodetest"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestGoldenBytes(t *testing.T) {
	t.Parallel()

	member := func(id view.SiloID, zone string) view.Member {
		return view.Member{Run: view.Run{ID: id}, Versions: []view.Pair{view.ZoneVersion(zone, "")}}
	}
	decodetest.Golden(t, "Keepers", func() []byte {
		return appendStorageSilos(nil, view.Frozen(9, nil, member("a", "x"), member("b", "y"), member("c", "z")))
	}, decodeStorageSilos)
	decodetest.Golden(t, "History", func() []byte {
		return newHistory().with(view.Frozen(1, nil, member("a", "x"), member("b", "y"), member("c", "z"))).append(nil)
	}, decodeHistory)

	decodetest.Golden(t, "History/inactive", func() []byte {
		leaving := member("b", "y")
		leaving.State = view.Leaving

		return newHistory().with(view.Frozen(1, nil, member("a", "x"), leaving)).append(nil)
	}, decodeHistory)

	decodetest.Golden(t, "History/upgraded", func() []byte {
		h := newHistory()
		h.upgradedAt = 7
		return h.append(nil)
	}, decodeHistory)

	decodetest.Golden(t, "NoRights", putNoRights, decodeNoRights)
	decodetest.Golden(t, "NotCounted", putNotCounted, decodeNotCounted)
	decodetest.Golden(t, "NotEverywhere", putNotEverywhere, decodeNotEverywhere)
	decodetest.Golden(t, "Seen", Seen.Append, DecodeSeen)
	decodetest.Golden(t, "Request", request.append, decodeRequest)

	decodetest.Golden(t, "Reply", func(r reply, i item) []byte {
		r.err = nil
		r.items = page{}.with(i)
		return r.append(nil)
	}, decodeReply)

	decodetest.Golden(t, "Reply/NoRights", func(e *crdt.NoRights) []byte { return reply{err: e}.append(nil) }, decodeRefusal[*crdt.NoRights])
	decodetest.Golden(t, "Reply/NotCounted", func(e *NotCounted) []byte { return reply{err: e}.append(nil) }, decodeRefusal[*NotCounted])
	decodetest.Golden(t, "Reply/NotEverywhere", func(e *wire.NotEverywhere) []byte { return reply{err: e}.append(nil) }, decodeRefusal[*wire.NotEverywhere])
	decodetest.Golden(t, "ChangeNoticeList", changeNotice.append, func(b []byte, to *changeNotice) error {
		return eachNotification(b, func(n changeNotice) { *to = n })
	})
}

func decodeRefusal[E error](b []byte) (E, bool) {
	_, err := decodeReply(b)
	return errors.AsType[E](err)
}
