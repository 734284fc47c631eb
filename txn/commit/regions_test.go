package commit

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Whole histories of regions are simulated in cluster/internal/region.

// regionRig is a region whose global variables are sets of words.
type regionRig struct {
	*rig
	t   *testing.T
	seq uint64
}

func regionConfig() Config {
	return Config{
		Object:      func(wire.ID) wire.Object { return wordLattice.New() },
		Exact:       func(wire.ID, []byte) (wire.ExactLattice, error) { return wordLattice.(wire.ExactLattice), nil },
		EffectAfter: func(v wire.ID, own, op []byte, _ wire.Past) ([]byte, []byte, error) { return countEffect(v, own, op) },
		EffectAs: func(_ wire.ID, own, op []byte, n *crdt.Naming) ([]byte, []byte, error) {
			return wordLattice.EffectAs(Actor, own, op, n)
		},
	}
}

func newRegionRig(t *testing.T, c Config, name string, others ...string) *regionRig {
	r := &regionRig{rig: newRig(c), t: t}
	r.do(Register{}, Decision{Late: true})
	r.done(SetRegion{Name: name, Cluster: name + "-1", Families: []string{"words"}, Others: others})
	return r
}

func twoRegions(t *testing.T) (eu, us *regionRig) {
	t.Parallel()
	return newRegionRig(t, regionConfig(), "eu", "us"), newRegionRig(t, regionConfig(), "us", "eu")
}

func (r *regionRig) done(c Command) {
	r.t.Helper()
	require.Equal(r.t, Result{Code: Done}, r.one(c))
}

func (r *regionRig) refuses(c Command, text string) {
	r.t.Helper()
	result := r.one(c)
	require.Equal(r.t, Invalid, result.Code)
	require.Contains(r.t, result.Reason, text)
}

func (r *regionRig) transaction(op crdt.SetOp[string], variables ...wire.ID) Decision {
	r.seq++
	d := Decision{Attempt: attempt(1, r.seq, 1), Late: true}
	for _, v := range variables {
		d.Ops = append(d.Ops, Operation{Variable: v, Op: crdt.AppendSetOp(nil, op, words), At: r.at})
	}

	return d
}

func (r *regionRig) add(word string, variables ...wire.ID) Code {
	return r.one(r.transaction(crdt.SetOp[string]{Add: []string{word}}, variables...)).Code
}

func (r *regionRig) exportTo(to *regionRig, has Vector, sizeHint int) (Import, Vector) {
	c, next, err := r.Export(to.Region().ID, has, sizeHint)
	require.NoError(r.t, err)
	return c, next
}

func (r *regionRig) drained() (all []Delta) {
	r.Drain(func(d Delta) { all = append(all, d) })
	return all
}

func TestAForeignEntryLooksLikeALocalBlock(t *testing.T) {
	eu, us := twoRegions(t)
	x, y := wire.NewID("words", "x"), wire.NewID("words", "y")
	eu.add("one", x, wire.NewID("local", ""), y)
	made := eu.drained()
	require.Len(t, made, 3)
	set, err := crdt.DecodeSet(made[0].Bytes, words)
	require.NoError(t, err)
	want, _, _ := wordLattice.Effect(eu.Region().ID.Origin(), nil, crdt.AppendSetOp(nil, crdt.SetOp[string]{Add: []string{"one"}}, words))
	require.Equal(t, want, set.Append(nil, words), "its dot has the region's actor")

	before := us.Pos()
	batch, _ := eu.exportTo(us, nil, 1)
	us.done(batch)
	want1 := []Delta{{us.Pos(), x, made[0].Bytes}, {us.Pos(), y, made[2].Bytes}}
	require.Equal(t, want1, us.drained())
	require.Equal(t, want1, us.Outbox(before))
	require.Equal(t, Since{Pos: us.Pos(), Changed: true, Deltas: want1}, us.Since([]Check{{x, before}, {y, before}}, 1<<20))
	us.done(batch)
	require.Empty(t, us.drained(), "it skips what it has")

	remove := us.transaction(crdt.SetOp[string]{Remove: []string{"one"}}, x)
	remove.Ops[0].At = before // prepared without the foreign entry
	require.Equal(t, Committed, us.one(remove).Code)
	removal, err := crdt.DecodeSet(us.drained()[0].Bytes, words)
	require.NoError(t, err)
	set.Join(removal)
	require.Zero(t, set.Len())
}

func TestRepublishedDeltasAreANewEntry(t *testing.T) {
	eu, us := twoRegions(t)
	kept := wire.NewID("words", "kept")
	deleted := wire.NewID("words", "deleted")
	eu.add("one", kept, deleted)
	made := eu.drained()
	eu.one(Erase{Grain: deleted, Variable: true})
	eu.drained()

	batch, has := eu.exportTo(us, nil, 1<<20)
	us.done(batch)
	us.drained()

	eu.done(Republish{Changes: []GlobalChange{{Variable: deleted, Delta: made[1].Bytes}}})
	require.Empty(t, eu.drained(), "a deleted variable does not return")
	require.True(t, has.Covers(eu.regions.Has()))

	republish := Republish{Changes: []GlobalChange{{Variable: kept, Delta: made[0].Bytes}}}
	require.EqualValues(t, RepublishFormat, Form(EncodeEntry(republish)))
	eu.done(republish)
	require.Equal(t, []Delta{{eu.Pos(), kept, made[0].Bytes}}, eu.drained())

	batch, _ = eu.exportTo(us, has, 1<<20)
	require.EqualValues(t, RegionFormat, Form(EncodeEntry(batch)), "a region of release 0.5 can apply it")
	us.done(batch)
	require.Equal(t, []Delta{{us.Pos(), kept, made[0].Bytes}}, us.drained())

	eu.refuses(Republish{Changes: []GlobalChange{{Variable: wire.NewID("local", ""), Delta: made[0].Bytes}}}, "no global variable")
}

func TestAnEntryThatNobodyNeedsLeavesOnlyItsNames(t *testing.T) {
	t.Parallel()

	alone := newRegionRig(t, regionConfig(), "")
	alone.regions.rows = withoutAdding{alone.regions.rows, t}
	require.Equal(t, Committed, alone.add("one", wordsID))
	require.Equal(t, alone.regions.Has(), alone.regions.Trimmed())

	page, err := alone.GlobalVariables(Tag{}, 10)
	require.NoError(t, err)
	require.Equal(t, []wire.ID{wordsID}, page.Alive)
}

type withoutAdding struct {
	Rows
	t *testing.T
}

func (w withoutAdding) AddRow(key, _ string) { w.t.Errorf("the row %q is added", key) }

func TestABlockTrimsLittleUnlessTheLogOverflows(t *testing.T) {
	t.Parallel()

	eu := newRegionRig(t, regionConfig(), "eu", "us", "asia")
	us := newRegionRig(t, regionConfig(), "us", "eu")
	us.add("oldest", wordsID)
	batch, _ := us.exportTo(eu, nil, 1)
	eu.done(batch)

	for range trimBatchSize {
		eu.add("one", wordsID)
	}

	own := Vector{eu.regions.Origins[0].serial(trimBatchSize)}
	eu.regions.Other("asia").Has = own
	eu.done(Import{From: batch.From, Has: own})

	trimmedBy := func(word string) uint64 {
		before := eu.regions.Origins[0].Trimmed
		require.Equal(t, Committed, eu.add(word, wordsID))
		return eu.regions.Origins[0].Trimmed - before
	}
	require.EqualValues(t, 2, trimmedBy("two"))

	eu.regions.LogLimit = eu.regions.LogBytes / 2
	require.Greater(t, trimmedBy("three"), uint64(2))
	require.LessOrEqual(t, eu.regions.LogBytes, eu.regions.LogLimit)
	require.Zero(t, eu.regions.Trimmed().Of(batch.From.Origin()), "asia still needs the oldest entry")
}

func TestImportsThatAreRefused(t *testing.T) {
	eu, us := twoRegions(t)
	eu.add("one", wordsID)
	eu.add("two", wordsID)
	first, has := eu.exportTo(us, nil, 1)
	second, _ := eu.exportTo(us, has, 1)
	own := Serial{us.Region().ID.Origin(), 1, 1}

	change := func(c GlobalChange) func(*Import) {
		return func(i *Import) {
			i.Entries = []GlobalEntry{{Serial: first.Entries[0].Serial, Changes: []GlobalChange{first.Entries[0].Changes[0], c}}}
		}
	}

	for name, c := range map[string]struct {
		spoil func(*Import)
		want  LinkCause
	}{
		"a cause is missing":     {func(i *Import) { i.After = Vector{{Origin: 9, Number: 1}} }, LinkGap},
		"a number is missing":    {func(i *Import) { i.Entries = second.Entries }, LinkGap},
		"a piece without start":  {func(i *Import) { i.Piece = &Piece{Number: 1, Last: true} }, LinkGap},
		"another transfer":       {func(i *Import) { i.Piece = &Piece{Transfer: Transfer{Done: Tag{1}}} }, LinkGap},
		"an unknown region":      {func(i *Import) { i.From.Name = "moon" }, LinkStranger},
		"more of the own origin": {func(i *Import) { i.Has = Vector{own} }, LinkWentBack},
		"an entry of the own":    {func(i *Import) { i.Entries = []GlobalEntry{{Serial: own}} }, LinkWentBack},
		"no origin":              {func(i *Import) { i.Entries = []GlobalEntry{{Serial: Serial{Number: 1}}} }, LinkInvalid},
		"an unknown variable":    {change(GlobalChange{Variable: wire.NewID("new", ""), Delta: []byte{1}}), LinkLacks},
		"a local deletion":       {change(DeletionOf(wire.NewID("local", ""))), LinkLacks},
		"an empty delta":         {change(GlobalChange{Variable: wordsID}), LinkInvalid},
		"too much":               {change(GlobalChange{Variable: wordsID, Delta: make([]byte, MaxGlobalBytes)}), LinkInvalid},
	} {
		batch := first
		c.spoil(&batch)
		refusal := LinkErrorOf(us.one(batch))
		require.NotNil(t, refusal, name)
		require.Equal(t, c.want, refusal.Cause, name)
		require.Empty(t, us.drained(), name)
		require.NoError(t, us.Halted(), name)
	}

	us.done(first)
	for origin := range crdt.Actor(MaxOrigins - 2) {
		us.done(Import{From: first.From, Entries: []GlobalEntry{{Serial: Serial{origin + 1, 1, 1}}}})
	}

	us.refuses(Import{From: first.From, Entries: []GlobalEntry{{Serial: Serial{MaxOrigins, 1, 1}}}}, "the limit")
	us.refuses(SetRegion{Cluster: "us-2"}, "the limit")
}

func TestTheLargestImportFitsItsBound(t *testing.T) {
	t.Parallel()

	const most = ^uint64(0)
	name := string(make([]byte, MaxRegionName))
	c := Import{From: RegionID{name, name, name, -1}, Piece: &Piece{Changes: []GlobalChange{{Delta: make([]byte, MaxGlobalBytes)}}}}
	for range MaxOrigins {
		o := Origin{crdt.Actor(most), most, most, most, nil}
		for range maxOriginEpochs {
			o.Eras = append(o.Eras, OriginEra{most, most})
		}
		c.Has, c.Piece.Origins = append(c.Has, Serial{o.ID, most, most}), append(c.Piece.Origins, o)
	}

	c.Purged, c.After, c.Piece.Transfer.Start = c.Has, c.Has, c.Has
	require.Less(t, len(EncodeEntry(c)), MaxImport-1<<10)
}

func TestStatesOfAnotherPastAreRefused(t *testing.T) {
	eu, us := twoRegions(t)
	eu.add("one", wordsID)
	batch, _ := eu.exportTo(us, nil, 1)
	us.done(batch)
	us.done(Import{From: batch.From, Piece: &Piece{}})
	other := Origin{ID: batch.From.Origin(), Number: 5, Eras: []OriginEra{{ID: eu.Era() + 1}}}
	us.refuses(Import{From: batch.From, Piece: &Piece{Number: 1, Last: true, Origins: []Origin{other}}}, "has lost writes")
}

func TestStatesOfASenderThatWasRestoredAreDropped(t *testing.T) {
	eu, us := twoRegions(t)
	eu.add("lost", wordsID)
	batch, has := eu.exportTo(us, nil, 1)
	us.done(Import{From: batch.From, Has: has, Piece: &Piece{Transfer: Transfer{Start: has}}})
	us.done(Import{From: batch.From, Has: has, Piece: &Piece{Number: 1, Changes: batch.Entries[0].Changes}})
	us.done(Import{From: batch.From, Has: has})
	require.EqualValues(t, 1, us.regions.Stage.Pieces())

	us.done(Import{From: RegionID{"eu", "eu-1", "eu-2", 2}})
	us.done(Tidy{})
	require.False(t, us.regions.Untidy())
	require.NotContains(t, string(snapshotBytes(t, us.Ledger)), "lost")
}

func TestSettingsOfARegion(t *testing.T) {
	t.Parallel()
	r := &regionRig{rig: newRig(regionConfig()), t: t}
	r.do(Register{}, Decision{Late: true})
	r.refuses(Tidy{}, "no region")
	require.Equal(t, Committed, r.add("one", wire.NewID("local", "")))
	r.refuses(SetRegion{Cluster: "c", Families: []string{"local"}}, "Declare a new variable")
	r.refuses(SetRegion{}, "with an id")
	r.refuses(SetRegion{Cluster: "c", Others: []string{"us"}}, "a name of its own")
	require.Zero(t, r.Region())

	r.done(SetRegion{Cluster: "c", Families: []string{"words"}})
	require.Equal(t, Committed, r.add("one", wordsID))
	origin := r.Region().ID.Origin()
	r.done(SetRegion{Name: "eu", Cluster: "c", Others: []string{"us"}})
	require.Equal(t, origin, r.Region().ID.Origin())
	r.refuses(SetRegion{Name: "asia", Cluster: "c"}, "Keep the name")
	r.refuses(SetOther{Name: "asia"}, "does not know")
	r.refuses(SetRegion{Cluster: "c", Drop: []string{"local"}}, "no global variable")
	r.refuses(Purge{Done: Vector{{origin, 2, 0}}}, "not applied")
	many := SetRegion{Name: "eu", Cluster: "c"}
	for i := range MaxOthers {
		many.Others = append(many.Others, fmt.Sprint(i))
	}
	r.refuses(many, "others")

	old := EncodeEntry(Tidy{})
	require.EqualValues(t, RegionFormat, Form(old))
	old[0] = formatV6
	_, err := DecodeEntry(old)
	require.ErrorContains(t, err, "unknown command")
}

func TestOnlyTheLogSaysWhatIsGlobal(t *testing.T) {
	t.Parallel()
	r := &regionRig{rig: newRig(regionConfig()), t: t}
	r.do(Register{}, Decision{Late: true})
	require.Equal(t, Committed, r.add("early", wordsID), "as at a replica of a build in which the variable is local")
	r.refuses(SetRegion{Cluster: "c", Families: []string{"words"}}, "Declare a new variable")
}

func TestABuildThatCannotJoinADeltaHalts(t *testing.T) {
	eu, us := twoRegions(t)
	eu.add("one", wordsID)
	entries, _ := eu.exportTo(us, nil, 1)
	us.done(Import{From: entries.From, Piece: &Piece{}})
	before := snapshotBytes(t, us.Ledger)
	us.done(Import{From: entries.From, Piece: &Piece{Number: 1, Last: true, Changes: entries.Entries[0].Changes, Origins: eu.Region().Origins}})

	old := regionConfig()
	old.CanJoin = func(v wire.ID, _ []byte) error { return &Unknown{Variable: v.Kind()} }
	for next, snapshot := range map[string][]byte{string(EncodeEntry(entries)): before, string(EncodeEntry(Tidy{})): snapshotBytes(t, us.Ledger)} {
		l := NewLedger(old)
		require.NoError(t, l.Restore(bytes.NewReader(snapshot)))
		require.Nil(t, l.Apply(l.Pos()+1, []byte(next)))
		require.Equal(t, &Unknown{Variable: "words"}, l.Halted())
	}
}

func TestAResumedTransferDropsWhatComesAgain(t *testing.T) {
	eu, us := twoRegions(t)
	chunk := func(stream, number uint64, done Tag, changes int) *LinkError {
		p := &Piece{Stream: stream, Number: number, Transfer: Transfer{Done: done}}
		p.Changes = slices.Repeat([]GlobalChange{{Variable: wordsID, Delta: []byte("delta")}}, changes)
		return LinkErrorOf(us.one(Import{From: eu.Region().ID, Piece: p}))
	}
	require.Nil(t, chunk(1, 0, Tag{}, 0))
	require.Nil(t, chunk(1, 1, Tag{}, 1))

	for number := range uint64(4) {
		require.Nil(t, chunk(1, 2+number, Tag{1}, trimBatchSize/2))
	}

	require.Equal(t, lostMessageError(), chunk(2, 0, Tag{1}, 0), "it is too much for one command")
	require.Equal(t, lostMessageError(), chunk(1, 6, Tag{2}, 1), "the pieces before it are gone")
	require.Equal(t, lostMessageError(), chunk(2, 1, Tag{2}, 1))
	require.Nil(t, chunk(3, 0, Tag{1}, 0))
	require.EqualValues(t, 2, us.regions.Stage.Pieces())
	require.Equal(t, 1+trimBatchSize/2, us.loggedDeltas())
}

func TestABackupHasNoOrigin(t *testing.T) {
	eu, us := twoRegions(t)
	eu.add("unsent", wordsID)
	require.NoError(t, eu.Absorb(nil))
	s := eu.Snapshot()
	s.Detach()
	var backup bytes.Buffer
	require.NoError(t, s.Write(&backup))

	s.Release()
	_, err := SnapshotRecords(bytes.NewReader(backup.Bytes()))
	require.NoError(t, err)
	require.NoError(t, eu.Restore(&backup))

	require.Equal(t, Conflict, eu.add("early", wordsID))
	eu.refuses(Erase{Grain: wordsID, Variable: true}, "no region yet")
	eu.refuses(SetRegion{Cluster: "eu-1"}, "new cluster id")
	eu.done(SetRegion{Cluster: "eu-2"})
	own, _ := eu.Keeps(wordsID)
	require.Nil(t, own)
	require.Equal(t, Committed, eu.add("later", wordsID))

	batch, _ := eu.exportTo(us, nil, 1<<20)
	require.Equal(t, RegionID{"eu", "eu-1", "eu-2", 2}, batch.From)
	require.Len(t, batch.Entries, 2)
	require.NotEqual(t, batch.Entries[0].Origin, batch.Entries[1].Origin)
}

func TestDevicesCannotWriteGlobalVariables(t *testing.T) {
	c := newDepot(t)
	c.Apply(1, EncodeEntry(SetRegion{Cluster: "c", Families: []string{"words"}}))
	answer := c.hand(c.open(1).add("x"))
	why, refused := answer.Receipt.Refused(1)
	require.True(t, refused)
	require.Contains(t, why.Reason, "Write it through a grain")

	c.holds()
}

func TestADeletionStandsInPlaceOfItsDeltas(t *testing.T) {
	eu, us := twoRegions(t)
	ada := wire.NewID("words", "ada-lovelace")
	eu.add("Byron", wordsID, ada)
	eu.done(Erase{Grain: ada, Variable: true})
	require.NotContains(t, string(snapshotBytes(t, eu.Ledger)), ada.Key())
	batch, _ := eu.exportTo(us, nil, 1)
	require.Equal(t, DeletionOf(ada), batch.Entries[0].Changes[1])

	us.done(batch) // and the entry with the deletion never comes
	require.True(t, us.IsDeleted(ada))
	tag, ok := UnnamedTag(us.drained()[1].Variable)
	require.True(t, ok)
	require.Equal(t, TagOf(ada).In("words"), tag)
	require.Equal(t, Conflict, us.add("again", ada))
	back, _ := us.exportTo(eu, nil, 1<<20)
	require.Equal(t, []GlobalChange{DeletionOf(ada)}, back.Entries[0].Changes, "it tells the regions that have the delta")

	late := Import{From: back.From, Entries: []GlobalEntry{{Serial{9, 1, 1}, []GlobalChange{{Variable: ada, Delta: []byte("King")}}, false}}}
	eu.drained()
	eu.done(late)
	require.Empty(t, eu.drained())
	require.NotRegexp(t, "ada-lovelace|King", string(snapshotBytes(t, eu.Ledger)))
}

// rowStore is a store without states, which counts the uses of its rows.
type rowStore struct {
	Store
	rows Rows
	uses int
	err  error
}

func (s *rowStore) Row(key string) (string, bool) {
	s.uses++
	if s.err != nil {
		return "", false
	}
	return s.rows.Row(key)
}

func (s *rowStore) PutRow(key, value string) {
	s.uses++
	s.rows.PutRow(key, value)
}
func (s *rowStore) AddRow(key, value string) { s.PutRow(key, value) }
func (s *rowStore) RemoveRow(key string) {
	s.uses++
	s.rows.RemoveRow(key)
}
func (s *rowStore) CaptureRows() CapturedRows { return s.rows.CaptureRows() }
func (s *rowStore) Checkpoint() Checkpoint    { return nil }
func (s *rowStore) Err() error                { return s.err }
func (s *rowStore) Close()                    {}

func storedRegion(t *testing.T, name, other string) (*regionRig, *rowStore) {
	c := regionConfig()
	store := &rowStore{rows: newMemoryRows()}
	c.NewStore = func() Store { return store }
	return newRegionRig(t, c, name, other), store
}

func TestTheLogCostsInProportionAndIsOnDisk(t *testing.T) {
	t.Parallel()

	cost := func(writes int) (uses, inMemory int) {
		eu, sender := storedRegion(t, "eu", "us")
		us, receiver := storedRegion(t, "us", "eu")

		for range writes {
			eu.add("word", wordsID)
		}

		inMemory = len(eu.regions.Region.body(nil))
		sender.uses = 0

		for batch, has := eu.exportTo(us, nil, 8<<10); len(batch.Entries) > 0; batch, has = eu.exportTo(us, has, 8<<10) {
			us.done(batch)
		}

		report, _ := us.exportTo(eu, nil, 1)
		eu.done(report)

		for eu.regions.Untidy() {
			eu.done(Tidy{})
		}

		left := 0
		require.NoError(t, sender.CaptureRows().Scan("", "", func(string, string) bool {
			left++
			return true
		}))

		require.Equal(t, 1, left, "the name of the variable")
		require.Zero(t, eu.Region().LogBytes)
		return sender.uses + receiver.uses, inMemory
	}

	uses, inMemory := cost(500)
	moreUses, moreInMemory := cost(5000)
	t.Logf("rows used for 500 and 5,000 entries: %d and %d", uses, moreUses)
	require.InDelta(t, 10, float64(moreUses)/float64(uses), 0.1)
	require.InDelta(t, inMemory, moreInMemory, 4)
}

func TestACheckpointHasTheLogInItsFiles(t *testing.T) {
	t.Parallel()
	eu, store := storedRegion(t, "eu", "us")
	us := newRegionRig(t, regionConfig(), "us", "eu")
	eu.add("word", wordsID)
	want, _ := eu.exportTo(us, nil, 1)
	var b bytes.Buffer
	s := eu.Checkpoint()
	require.NoError(t, s.Write(&b))
	s.Release()
	require.NotContains(t, b.String(), entryRow)
	require.NoError(t, eu.RestoreWith(&b, store))
	got, _ := eu.exportTo(us, nil, 1)
	require.Equal(t, want, got)

	store.err = io.ErrUnexpectedEOF
	_, _, err := eu.Export(us.Region().ID, nil, 1)
	require.ErrorIs(t, err, store.err, "a delta that cannot be read is no deletion")
}

func TestTheLogKeepsItsBound(t *testing.T) {
	eu, us := twoRegions(t)
	eu.done(SetRegion{Cluster: "eu-1", LogLimit: 1000})

	for range 20 {
		eu.add("word", wordsID)
		require.LessOrEqual(t, eu.Region().LogBytes, uint64(1000))
	}

	_, _, err := eu.Export(us.Region().ID, nil, 1)
	require.ErrorContains(t, err, "by states")
	eu.exportTo(us, eu.regions.Trimmed(), 1)
	eu.done(SetOther{Name: "us", Removed: true})
	require.Zero(t, eu.Region().LogBytes)
}

func TestAnOriginKeepsItsLastEras(t *testing.T) {
	t.Parallel()

	var o Origin
	for epoch := range uint64(2 * maxOriginEpochs) {
		o.advance(GlobalEntry{Serial: Serial{Era: epoch + 1}})
		o.advance(GlobalEntry{Serial: Serial{Era: epoch + 1}})
	}

	require.Len(t, o.Eras, maxOriginEpochs)
	require.False(t, o.contradicts(Serial{Number: 1, Era: 7}), "that is forgotten")
	require.False(t, o.contradicts(Serial{Number: o.Number - 1, Era: 2 * maxOriginEpochs}))
	require.True(t, o.contradicts(Serial{Number: o.Number - 2, Era: 2 * maxOriginEpochs}))
}
