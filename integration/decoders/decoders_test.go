package decoders

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/mirror/exchange"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session/peering"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/decodetest"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/sagas"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func of[T any](name string, decode func([]byte) (T, error), constant int, seeds ...[]byte) decodetest.Decoder {
	return decodetest.Decoder{Name: name, Decode: func(b []byte) { _, _ = decode(b) }, Constant: constant, Seeds: seeds}
}

var id = wire.NewID("notes", "ann")

// ofDevices are the decoders of what a device sends to a silo or a peer.
func ofDevices() []decodetest.Decoder {
	change := commit.Change{Opening: commit.Opening{Name: crdt.FirstOpening, Device: 1, Born: 1}, Variable: id, Number: 1, Last: 1, Op: []byte("op")}
	next := commit.Change{Opening: change.Opening, Variable: id, Number: 2}
	receipt := commit.Receipt{
		Count: 2, Dots: 2, Folds: []commit.Fold{{Last: 1}}, Newest: commit.Fold{After: 1, Last: 2, To: 5},
		Refusals: []commit.Refusal{{First: 1}},
	}
	past := &device.Past{Marks: []device.Mark{{Era: 1, Position: 2}}, Cluster: "c"}
	var seeds [][]byte
	for _, m := range []device.Message{
		{HandIn: &commit.HandIn{Device: 1, Changes: []commit.Change{change}}, AskTombstone: true, Past: past},
		{Fetch: &device.Fetch{Number: 1, Wants: []device.Want{{Variable: id, Hash: 1, Digest: []byte("d")}}}, Release: []wire.ID{id}},
		{Counts: []device.Count{{Sequence: change.Sequence(), Number: 1}}, Prunes: []crdt.Actor{7}, Greeted: true},
		{Share: &device.Share{Variable: id, Deltas: [][]byte{{1}}, Changes: []commit.Change{change}}},
		{Share: &device.Share{Variable: id, Receipts: []device.Receipt{{Opening: crdt.FirstOpening, Receipt: receipt}}}},
		{Share: &device.Share{Variable: id, Receipts: []device.Receipt{{Opening: crdt.FirstOpening}}}},
		{Handed: &commit.Handed{Sequences: []commit.Answered{{}}}, Deltas: []commit.Delta{{Variable: id}}, Stale: []wire.ID{id}, Revoked: []device.Problem{{}}},
		{Fetched: &device.Fetched{Problems: []device.Problem{{}}, Summaries: []device.Summary{{}}}, Tombstone: &commit.Tombstone{}},
		{ // each list at its limit
			HandIn:  &commit.HandIn{Changes: slices.Repeat([]commit.Change{next}, device.MaxChanges)},
			Fetch:   &device.Fetch{Wants: make([]device.Want, device.MaxWants)},
			Share:   &device.Share{Changes: slices.Repeat([]commit.Change{next}, 2731), Deltas: slices.Repeat([][]byte{{1}}, device.MaxWants)},
			Release: make([]wire.ID, device.MaxWants), Counts: make([]device.Count, device.MaxWants), Prunes: make([]crdt.Actor, device.MaxWants),
		},
	} {
		seeds = append(seeds, m.Append(nil))
	}
	signal := peering.Signal{Kind: peering.Offer, From: peering.NodeID{1}, Body: "offer"}
	return []decodetest.Decoder{
		of("device.DecodeOfDevice", device.DecodeOfDevice, 640<<10, seeds...),
		of("device.DecodePast", device.DecodePast, 0, past.Append(nil)),
		of("commit.DecodeReceipt", commit.DecodeReceipt, 0, receipt.Append(nil)),
		of("peering.DecodeSignal", peering.DecodeSignal, 0, signal.Encode()),
	}
}

func FuzzMessagesOfDevices(f *testing.F) { decodetest.Fuzz(f, ofDevices()) }

// ofSessions are the decoders of the requests and answers that a silo gets over a session.
func ofSessions() []decodetest.Decoder {
	request := protocol.Request{
		Op: protocol.Read, To: id, Body: []byte("body"), Block: 1, ID: wire.BlockID{Client: 1, Seq: 2},
		Method: wire.MethodInfo{Number: 1, Name: "Add", Of: &wire.Interface{Fingerprint: 1, Lineage: 2}},
		Values: wire.ValuesOf(wire.WithValue(context.Background(), "name", "text")), Stamps: []wire.Stamp{{Silo: 1}},
		Once: "once", Silo: "silo", Only: "only", Key: "key",
	}
	failure := errors.Join(
		&wire.CallError{To: id, Method: "Add", Cause: wire.ErrUnknown, Call: request.ID}, &wire.InDoubt{ID: request.ID},
		&wire.NotEverywhere{Variable: "notes", Silos: []string{"a"}}, &crdt.NoRights{Want: 1},
	)
	reply := protocol.Reply{Status: protocol.Failed, Body: []byte("body"), Novelties: [][]byte{{1}}, Stamps: request.Stamps, Texts: []string{"a"}}
	view := exchange.Message{
		Type: exchange.Compare, View: "sales", Batch: []byte("from"), Drop: []uint64{1}, Cells: make([]exchange.Cell, 1),
		Entries: [][]byte{{1}}, Failure: &wire.OperatorError{Operator: "sales"},
	}
	full := exchange.Message{Entries: make([][]byte, 10_000)}
	return []decodetest.Decoder{
		of("protocol.DecodeRequest", protocol.DecodeRequest, 0, request.Append(nil)),
		of("protocol.DecodeReply", protocol.DecodeReply, 128<<10, reply.Append(nil), (&protocol.Reply{Error: failure}).Append(nil)),
		of("exchange.Decode", exchange.Decode, 0, view.Encode(), full.Encode()),
		{Name: "wire.DecodeError", Decode: func(b []byte) { _ = wire.DecodeError(b, nil) }, Constant: 128 << 10, Seeds: [][]byte{wire.AppendError(nil, failure, nil)}},
	}
}

func FuzzRequests(f *testing.F) { decodetest.Fuzz(f, ofSessions()) }

// point is an element with fields, so questions about it have a mask.
type point struct{ X, Y uint64 }

var points = wire.Codec[point]{
	Append: func(b []byte, p point) []byte { return wire.AppendUint(wire.AppendUint(b, 1, p.X), 2, p.Y) },
	Decode: func(b []byte) (p point, err error) {
		err = wire.EachField(b, func(f wire.Field) (err error) {
			switch f.Number {
			case 1:
				p.X, err = f.Uint()
			case 2:
				p.Y, err = f.Uint()
			}
			return err
		})
		return p, err
	},
}

// ofQuestions decode and answer what a session asks of a variable.
func ofQuestions(t testing.TB) (all []decodetest.Decoder) {
	question := func(number uint64, mask []byte) []byte {
		return wire.AppendBytes(wire.AppendBytes(wire.AppendUint(nil, 1, number), 2, []byte{2 << 3, 1, 1 << 3, 1}), 3, mask)
	}
	narrow, wide := wire.AppendUint(nil, 1, uint64(5)), []byte(nil)
	for n := range protowire.Number(3000) {
		wide = wire.AppendBytes(wide, n+1, narrow)
	}
	var huge []byte
	for n := range protowire.Number(50_000) {
		huge = wire.AppendBytes(huge, n+1, narrow)
	}
	seeds := [][]byte{question(1, huge), question(1, nil), question(1, narrow), question(4, narrow), question(1, wide), question(4, wide)}
	set, registers, m := crdt.NewSet[point](), crdt.NewRegisterMap(points, points), &crdt.Minter{Actor: 1}
	for n := range uint64(50) {
		set.Add(m, point{n, 1})
		registers.Set(1, 1, point{n, 1}, point{})
	}
	for _, v := range []struct {
		kind  wire.Kind
		state []byte
	}{
		{variable.SetKind(variable.Set[point]("set"), points), set.Append(nil, points)},
		{variable.MapKind(variable.Map[point, point]("map"), points, points), registers.Append(nil, points, points)},
	} {
		lattice := v.kind.Variable().Lattice.(wire.AnsweringLattice)
		state := lattice.New()
		_, err := state.Join(v.state)
		require.NoError(t, err)
		all = append(all, decodetest.Decoder{
			Name: "a question about a " + v.kind.Name(), Decode: func(b []byte) { lattice.Answer(state, b) }, Seeds: seeds, Constant: 2 << 20,
		})
	}
	return all
}

// ofMethods decode the arguments of all methods of the framework's own grains.
func ofMethods() (all []decodetest.Decoder) {
	var seeds [][]byte
	for n := range protowire.Number(6) {
		seeds = append(seeds, wire.AppendBytes(nil, n+1, wire.AppendString(nil, 1, "text")))
	}
	for _, kind := range append(sagas.Shared(), stream.Kind(stream.Of[string]("said"), stream.TextCodec[string]())) {
		if kind.Grain() == nil || strings.Contains(strings.ToLower(kind.Name()), "leave") { // That saga is like the other.
			continue
		}
		for _, method := range kind.Grain().Methods {
			if method == nil {
				continue
			}
			decode := reflect.Indirect(reflect.ValueOf(method)).FieldByName("Args").FieldByName("Decode")
			all = append(all, decodetest.Decoder{Name: kind.Name() + "." + method.Info().Name, Seeds: seeds, Decode: func(b []byte) {
				decode.Call([]reflect.Value{reflect.ValueOf(b)})
			}})
		}
	}
	pull := &wire.StreamMethod[struct{}, struct{}]{}
	return append(all, decodetest.Decoder{Name: "a pull of a stream", Seeds: seeds, Decode: func(b []byte) { pull.Joins(new(wire.Streams), b) }})
}

// readLists is what grainc writes for a struct with lists of texts, of bytes and of numbers. An element of another type takes
// its size in memory, however few bytes it has on the wire.
func readLists(b []byte) (v struct {
	texts   []string
	blobs   [][]byte
	numbers []int64
}, _ error) {
	for r := wire.NewReader(b, nil); ; {
		switch r.Next() {
		case 0:
			return v, r.Err()
		case 1<<3 | 2:
			v.texts = append(wire.Room(&r, v.texts), r.Text())
		case 2<<3 | 2:
			v.blobs = wire.More(&r, v.blobs)
			v.blobs[len(v.blobs)-1] = r.Blob()
		case 3<<3 | 2:
			v.numbers = wire.ReadInts(&r, v.numbers)
		default:
			r.Skip()
		}
	}
}

func FuzzArguments(f *testing.F) {
	lists := of("generated lists", readLists, 0, wire.AppendString(wire.AppendString(wire.AppendString(nil, 1, "a"), 2, "b"), 3, "c"))
	decodetest.Fuzz(f, slices.Concat([]decodetest.Decoder{lists}, ofQuestions(f), ofMethods()))
}

// The silo's end of sessions and a device's end of its lines call decoders of other packages. Each is fuzzed, or has a reason not to be.
func TestEachDecoderOfStrangersIsFuzzed(t *testing.T) {
	known := map[string]string{
		"device.DecodeMessage": "a device reads its silo's messages with it",
		"peering.DecodeTicket": "tickets come from silos, and have one size",
		"commit.DecodeHanded":  "it reads the ledger's answer",
		"commit.DecodeResults": "likewise",
		"wire.DecodeFailure":   "it is a type",
	}
	for _, d := range slices.Concat(ofDevices(), ofSessions()) {
		known[d.Name] = "fuzzed"
	}
	call, found := regexp.MustCompile(`\b[a-z]+\.Decode\w*`), 0
	for _, pattern := range []string{"gateway/*.go", "session/*.go", "edge/lines.go", "edge/internal/peer/*.go"} {
		files, err := filepath.Glob("../../cluster/" + pattern)
		require.NoError(t, err)
		require.NotEmpty(t, files, pattern)
		for _, file := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
			source, err := os.ReadFile(file)
			require.NoError(t, err)
			for _, name := range call.FindAllString(string(source), -1) {
				found++
				require.NotEmpty(t, known[name], "%s calls %s. Add it to a target, or say here why no stranger reaches it", file, name)
			}
		}
	}
	require.Greater(t, found, len(known)/2)
}
