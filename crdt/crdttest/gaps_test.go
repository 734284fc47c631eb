package crdttest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/martinelli-go/martinelli/crdt"
)

type (
	tags   = crdt.Set[uint64]
	lit    = crdt.Pair[*tags, *crdt.EWFlag]
	byRoom = crdt.GMap[uint64, *lit]
	byYear = crdt.LexPair[*crdt.MaxRegister[uint64], *tags]
)

// house is a composition of every kind, in which one minter makes the dots of all parts.
type house struct {
	Tags  *tags
	Rooms *byRoom
	Year  *byYear
	Owner *crdt.MVRegister[uint64]
	Seen  *crdt.Counter
}

var (
	tagsCodec = crdt.SetCodec(Uints())
	houses    = crdt.NewLayout("House",
		crdt.Field(2, "tags", func(h *house) **tags { return &h.Tags }, tagsCodec),
		crdt.Field(3, "rooms", func(h *house) **byRoom { return &h.Rooms },
			crdt.GMapCodec(Uints(), crdt.PairCodec(tagsCodec, crdt.CodecOf(crdt.DecodeEWFlag)))),
		crdt.Field(4, "year", func(h *house) **byYear { return &h.Year }, crdt.LexPairCodec(crdt.MaxRegisterCodec(Uints()), tagsCodec)),
		crdt.Field(5, "owner", func(h *house) **crdt.MVRegister[uint64] { return &h.Owner }, crdt.MVRegisterCodec(Uints())),
		crdt.Field(6, "seen", func(h *house) **crdt.Counter { return &h.Seen }, crdt.CodecOf(crdt.DecodeCounter)))
	houseCodec = crdt.CodecOf(houses.Decode)
)

func (h *house) Join(d *house) *house                { return houses.Join(h, d) }
func (h *house) LessOrEqual(o *house) bool           { return houses.LessOrEqual(h, o) }
func (h *house) Equal(o *house) bool                 { return houses.Equal(h, o) }
func (h *house) Clone() *house                       { return houses.Clone(h) }
func (h *house) IsEmpty() bool                       { return houses.IsEmpty(h) }
func (h *house) Size() int                           { return houses.Size(h) }
func (h *house) Hash() uint64                        { return houses.Hash(h) }
func (h *house) Digest() []byte                      { return houses.Digest(h) }
func (h *house) Since(digest []byte) (*house, error) { return houses.Since(h, digest) }
func (h *house) Parts() []*house                     { return houses.Parts(h) }
func (h *house) String() string                      { return houses.String(h) }
func (h *house) Append(b []byte) []byte              { return houses.Append(b, h) }
func (h *house) Observe(d *house, now int64) *house  { return houses.Observe(h, d, now) }
func (h *house) Effect(m *crdt.Minter, writerState *house) (*house, error) {
	return houses.Effect(h, m, writerState)
}

// shown is what a reader of a house sees.
func (h *house) shown() string {
	var s strings.Builder
	list := func(name string, t *tags) { fmt.Fprintln(&s, name, slices.Sorted(t.All())) }
	list("tags", h.Tags)

	for k, room := range h.Rooms.All() {
		if room.Size() > 0 { // closed gaps can arrive before what is under a key
			list(fmt.Sprint(k, " ", room.Second().On()), room.First())
		}
	}

	year, _ := h.Year.First().Get()
	list(fmt.Sprint("in ", year), h.Year.Second())
	owners := h.Owner.Values()
	slices.Sort(owners)
	fmt.Fprintln(&s, owners, h.Seen.Value())

	return s.String()
}

// houseChange draws a change of a house, which is the same for equal houses.
func houseChange(draw choose) func(h *house, as *crdt.Minter) *house {
	what := draw("what", 10)
	k := uint64(draw("k", 3))
	e := uint64(draw("e", 3))
	room := func(h *house, f func(*lit) *lit) *house { return &house{Rooms: h.Rooms.Update(k, f)} }
	return func(h *house, as *crdt.Minter) *house {
		switch what {
		case 0, 1:
			return &house{Tags: h.Tags.Add(as, e)}
		case 2:
			return &house{Tags: h.Tags.Remove(e)}
		case 3, 4:
			return room(h, func(r *lit) *lit { return r.ChangeFirst(func(t *tags) *tags { return t.Add(as, e) }) })
		case 5:
			return room(h, func(r *lit) *lit { return r.ChangeFirst(func(t *tags) *tags { return t.Remove(e) }) })
		case 6:
			return room(h, func(r *lit) *lit {
				return r.ChangeSecond(func(f *crdt.EWFlag) *crdt.EWFlag {
					if f.On() {
						return f.Disable()
					}
					return f.Enable(as)
				})
			})
		case 7:
			if e == 0 {
				return &house{Year: h.Year.ChangeFirst(func(y *crdt.MaxRegister[uint64]) *crdt.MaxRegister[uint64] {
					year, _ := y.Get()
					return y.Set(year + 1)
				})}
			}

			return &house{Year: h.Year.ChangeSecond(func(t *tags) *tags { return t.Add(as, e) })}
		case 8:
			return &house{Owner: h.Owner.Set(as, e)}
		}

		return &house{Seen: h.Seen.Add(as.Actor, 1)}
	}
}

// Drafts of what shares a minter come out as if their actor had made them.
func TestDraftsOfPartsWithOneMinter(t *testing.T) {
	t.Parallel()
	Drafts(t, houseCodec, func(t *rapid.T) Mutation[*house] { return total(houseChange(drawnBy(t))) })
}

// inhabitant is a replica of a house twice: with gaps that are closed, and with all of them open, as ea1da76 leaves them.
type inhabitant struct {
	gapless, open                      *house
	minter, as                         crdt.Minter
	writerStateClosed, writerStateOpen *house
	old                                bool // a build that closes none
}

// gapsChangeNothing drives a history in which some replicas close gaps, and compares what readers see with the same
// history without. byAnyone makes the mistake that replicas close each other's gaps.
func gapsChangeNothing(byAnyone bool) func(draw choose) error {
	type message struct{ gapless, open *house }
	return func(draw choose) error {
		var rs []*inhabitant
		for i := range Replicas {
			m := crdt.Minter{Actor: crdt.Actor(i + 1)}
			rs = append(rs, &inhabitant{crdt.EmptyState(houseCodec), crdt.EmptyState(houseCodec), m, m,
				crdt.EmptyState(houseCodec), crdt.EmptyState(houseCodec), draw("old", 4) == 0})
		}

		var sent []message
		hear := func(r *inhabitant, m message) {
			r.gapless.Join(m.gapless)
			r.open.Join(m.open)
		}

		for range 5 + draw("steps", 45) {
			r := rs[draw("replica", Replicas)]
			switch step := draw("step", 13); {
			case step == 12: // by a mutator, of which what is stored for drafts knows nothing
				change := houseChange(draw)
				m := message{change(r.gapless, &r.minter), change(r.open, &r.as)}
				sent = append(sent, m)
				r.writerStateClosed.Join(&house{Seen: m.gapless.Seen}) // but for rows
				r.writerStateOpen.Join(&house{Seen: m.open.Seen})
			case step < 5:
				change := houseChange(draw)
				var m message
				var err error

				if r.old {
					r.minter.LeaveGaps()
				}

				m.gapless, err = crdt.Effect(change(r.gapless.Clone(), crdt.NewDraft()), &r.minter, r.writerStateClosed)
				if err != nil {
					return err
				}

				r.as.LeaveGaps()
				m.open, err = crdt.Effect(change(r.open.Clone(), crdt.NewDraft()), &r.as, r.writerStateOpen)
				if err != nil {
					return err
				}

				hear(r, m)
				sent = append(sent, m)
			case step < 9 && len(sent) > 0: // in any order, again and again, or never
				hear(r, sent[draw("message", len(sent))])
			case step == 9:
				from := rs[draw("from", Replicas)]
				closed, err := from.gapless.Since(r.gapless.Digest())
				if err != nil {
					return err
				}

				open, err := from.open.Since(r.open.Digest())
				if err != nil {
					return err
				}

				hear(r, message{closed, open})
			case step == 10 && !r.old: // as who has not closed them at once
				m := r.minter
				if byAnyone {
					m = rs[draw("whose", Replicas)].minter
				}

				gaps := message{crdt.CloseGaps(r.gapless, &m), nil}
				if !gaps.gapless.IsEmpty() && gaps.gapless.Year != nil { // it says which year it is
					gaps.open = &house{Year: crdt.NewLexPair(r.open.Year.First().Clone(), crdt.NewSet[uint64]())}
				}

				hear(r, gaps)
				sent = append(sent, gaps)
			}

			if r.gapless.shown() != r.open.shown() {
				return fmt.Errorf("with closed gaps\n%swithout\n%s", r.gapless.shown(), r.open.shown())
			}
		}

		for range 2 {
			for _, r := range rs {
				r.gapless.Join(crdt.CloseGaps(r.gapless, &r.minter))
				for _, from := range rs {
					hear(r, message{from.gapless, from.open})
				}
			}
		}

		for _, r := range rs {
			if r.gapless.shown() != r.open.shown() || !r.gapless.Equal(rs[0].gapless) {
				return fmt.Errorf("in the end\n%v\nwithout closed gaps\n%v\nelsewhere\n%v", r.gapless, r.open, rs[0].gapless)
			}
		}

		for _, c := range []*crdt.Context{rs[0].gapless.Tags.Context(), rs[0].gapless.Owner.Context()} {
			if c.NumRuns() > Replicas {
				return fmt.Errorf("gaps are left: %v", c)
			}
		}

		return nil
	}
}

// Replicas that close the gaps of their own dots, and those of a release that does not, see the same and converge.
func TestClosingGapsChangesNothing(t *testing.T) {
	t.Parallel()
	holds(t, 3000, gapsChangeNothing(false))
	t.Run("of others", func(t *testing.T) {
		t.Parallel()
		contradicted(t, gapsChangeNothing(true))
	})
}

// What a state takes depends on what is in it and on the number of replicas, and not on how many changes there were.
func TestSizesFollowContentsNotChanges(t *testing.T) {
	t.Parallel()

	type sizes struct{ state, digest int }
	after := func(changes int, drafts bool) sizes {
		state := crdt.EmptyState(houseCodec)
		var ms []*crdt.Minter
		var writerStates []*house
		for i := range Replicas {
			ms = append(ms, &crdt.Minter{Actor: crdt.Actor(i + 1), Next: 1 << 20}) // so that all dots have equal lengths
			writerStates = append(writerStates, crdt.EmptyState(houseCodec))
		}

		draw := random(7)
		for i := range changes {
			m, change := ms[i%Replicas], houseChange(draw)
			if !drafts {
				change(state, m)
				if i%100 == 99 {
					state.Join(crdt.CloseGaps(state, m))
				}
				continue
			}

			delta, err := crdt.Effect(change(state.Clone(), crdt.NewDraft()), m, writerStates[i%Replicas])
			require.NoError(t, err)
			state.Join(delta)
		}

		for i, m := range ms { // the same contents
			empty := &house{Tags: state.Tags.Clear(), Owner: state.Owner.Clear(), Rooms: &byRoom{}, Year: state.Year.ChangeSecond((*tags).Clear)}
			for k := range state.Rooms.All() {
				empty.Rooms.Join(state.Rooms.Update(k, func(r *lit) *lit { return r.ChangeFirst((*tags).Clear) }))
				empty.Rooms.Join(state.Rooms.Update(k, func(r *lit) *lit { return r.ChangeSecond((*crdt.EWFlag).Disable) }))
			}

			state.Join(empty)
			if !drafts {
				state.Join(crdt.CloseGaps(state, m))
			}

			require.Less(t, len(writerStates[i].Append(nil)), 300, "what a replica stores of its own")
		}

		return sizes{len(state.Append(nil)), len(state.Digest())}
	}

	for _, drafts := range []bool{true, false} {
		first := after(100, drafts) // not every replica has changed every part yet
		for _, changes := range []int{1000, 10_000} {
			got := after(changes, drafts)
			require.Less(t, got.state, first.state+130, "after %d changes, drafts: %t", changes, drafts)
			require.Less(t, got.digest, first.digest+130, "after %d changes, drafts: %t", changes, drafts)
		}
	}
}
