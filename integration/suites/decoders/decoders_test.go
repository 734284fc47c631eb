package decoders

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/mirror/exchange"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session/peering"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/decodetest"
	"github.com/martinelli-go/martinelli/crdt/meter"
	flowhost "github.com/martinelli-go/martinelli/grains/dataflow/host"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/variable"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/suites/sagas"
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

	past := &device.Past{Marks: []device.Mark{{Era: 1, Position: 2}, {Era: 1, Position: 2, Store: 3}}, Cluster: "c", Verdict: device.Same}
	var seeds [][]byte
	for _, m := range []device.Message{
		{HandIn: &commit.HandIn{Device: 1, Changes: []commit.Change{change}}, AskTombstone: true, Past: past},
		{Fetch: &device.Fetch{Number: 1, Wants: []device.Want{{Variable: id, Hash: 1, Digest: []byte("d")}}}, Release: []wire.ID{id}},
		{Counts: []device.Count{{Sequence: change.Sequence(), Number: 1}}, Prunes: []crdt.Actor{7}, Greeted: true},
		{Share: &device.Share{Variable: id, Deltas: [][]byte{{1}}, Changes: []commit.Change{change}}},
		{Share: &device.Share{Variable: id, Receipts: []device.Receipt{{Opening: crdt.FirstOpening, Receipt: receipt}}}},
		{Share: &device.Share{Variable: id, Receipts: []device.Receipt{{Opening: crdt.FirstOpening}}}},
		{
			Group:   &device.Grouped{Changes: []commit.Change{change}},
			Follows: []device.Follow{{Prefix: id}},
			Listed:  &device.Listed{Prefix: id, Keys: []string{""}},
		},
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

// values have an origin.
var values = wire.ValuesOf(wire.WithValue(context.Background(), "name", "text")).FromSession(wire.Origin{Principal: "ann",
	Client: true, Session: true, Direct: true}, 1)

// narrow leaves the fuzzer so little to spare that it finds what is allocated and not counted.
var narrow = meter.Scale{Spare: 16 << 10}

// ofSessions are the decoders of the requests and answers that a silo gets over a session.
func ofSessions() []decodetest.Decoder {
	request := protocol.Request{
		Op: protocol.Read, To: id, Body: []byte("body"), Block: 1, ID: wire.BlockID{Client: 1, Seq: 2},
		Method: wire.MethodInfo{Number: 1, Name: "Add", Of: &wire.Interface{Fingerprint: 1, Lineage: 2}},
		Values: values, Stamps: []wire.Stamp{{Silo: 1}},
		Once: "once", Silo: "silo", Only: "only", Key: "key",
	}

	failure := errors.Join(
		&wire.CallError{To: id, Method: "Add", Cause: wire.ErrUnknown, Call: request.ID}, &wire.InDoubt{ID: request.ID},
		&wire.NotEverywhere{Variable: "notes", Silos: []string{"a"}}, &crdt.NoRights{Want: 1}, &wire.OverQuota{Quota: "Calls", Wait: 1},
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
		{
			Name:     "wire.DecodeError",
			Decode:   func(b []byte) { _ = wire.DecodeError(b, nil) },
			Constant: 128 << 10,
			Seeds:    [][]byte{wire.AppendError(nil, failure, nil)},
		},
	}
}

// ofClients are the decoders of what a client sends to the silos' port.
func ofClients() []decodetest.Decoder {
	attempt := commit.Attempt{ID: commit.ID{Client: 1, Seq: 2}, N: 1}
	reads := []commit.Read{{Key: commit.StateKey{Grain: id, State: 1}, Version: attempt}}
	ops := []commit.Operation{{Variable: id, Op: []byte("op")}}
	checks := []commit.Check{{Variable: id, At: 1}}

	call := link.CallRequest{
		To:         id,
		Method:     1,
		Args:       []byte("args"),
		Chain:      []link.Link{{Grain: id}},
		Changes:    ops,
		Values:     values,
		Background: &wire.Background{ID: 1},
	}

	call.Block.Attempt = attempt
	propose := link.LeaderRequest{
		Op:        link.OpPropose,
		Entry:     []byte("entry"),
		Reads:     reads,
		Checks:    checks,
		Copies:    checks,
		Proposals: []link.Proposed{{Entry: []byte("e")}},
	}

	decision := commit.Decision{Attempt: attempt, Reads: reads, Writes: []commit.Write{{Key: reads[0].Key}}, Ops: ops, Checks: checks}
	fields := func(numbers ...protowire.Number) (b []byte) {
		for _, n := range numbers {
			b = wire.AppendBytes(b, n, wire.AppendString(nil, 1, "text"))
		}
		return b
	}

	var sources []byte
	for n := range 30_000 {
		sources = wire.AppendBytes(sources, 7, wire.AppendString(nil, 1, strconv.FormatInt(int64(n), 36)))
	}

	entry := commit.EncodeEntry(decision, commit.Register{})
	imported := commit.Import{Entries: []commit.GlobalEntry{{Changes: []commit.GlobalChange{{Variable: id}}}}}
	return []decodetest.Decoder{
		of("link.DecodeCallRequest", link.DecodeCallRequest, 64<<10, call.Append(nil)),
		of("link.DecodeNotice", link.DecodeNotice, 0, link.Notice{Kind: link.NoticeAborted, Attempt: attempt, Stale: reads}.Append(nil)),
		of("link.DecodeLeaderRequest", link.DecodeLeaderRequest, 64<<10, propose.Append(nil)),
		of("link.DecodePlanRequest", link.DecodePlanRequest, 64<<10, wire.AppendBytes(nil, 5, wire.AppendBytes(nil, 1, fields(1, 2)))),
		of("link.DecodeAdminRequest", link.DecodeAdminRequest, 0, (&link.AdminRequest{Op: link.AdminAsk, Addrs: []string{"a"}}).Append(nil)),
		of("link.DecodeBackupRequest", link.DecodeBackupRequest, 0, (&link.BackupRequest{Leaders: []string{"a"}}).Append(nil)),
		of("link.DecodeReportRequest", link.DecodeReportRequest, 0, link.ReportRequest{Grains: true, Of: "silo"}.Append(nil)),
		{Name: "a request to a replica", Decode: func(b []byte) { variablehost.Read(b) }, Seeds: [][]byte{fields(2, 4, 6, 14, 15), fields(18), fields(24)}},
		{Name: "a request to an operator", Decode: func(b []byte) { flowhost.Asked(b) }, Seeds: [][]byte{fields(2, 8, 15, 18)}},
		{Name: "its frontier", Decode: func(b []byte) { flowhost.Asked(b) }, Seeds: [][]byte{fields(7), sources}, Constant: 2 << 20},
		{Name: "commit.DecodeImport", Seeds: [][]byte{imported.Append(nil)}, Decode: func(b []byte) {
			_ = narrow.Weigh(b, func(b []byte) { _, _ = commit.DecodeImport(b) }) // as in the entry of a client. Regions prove their secret first
		}},
		{Name: "an entry of the ledger", Seeds: [][]byte{entry[1:]}, Decode: func(b []byte) {
			_ = narrow.Weigh(append(entry[:1:1], b...), func(b []byte) { _, _ = commit.DecodeEntry(b) })
		}},
	}
}

func FuzzRequests(f *testing.F) { decodetest.Fuzz(f, slices.Concat(ofSessions(), ofClients())) }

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

	few, wide := wire.AppendUint(nil, 1, uint64(5)), []byte(nil)
	for n := range protowire.Number(3000) {
		wide = wire.AppendBytes(wide, n+1, few)
	}

	var huge []byte
	for n := range protowire.Number(50_000) {
		huge = wire.AppendBytes(huge, n+1, few)
	}

	seeds := [][]byte{question(1, huge), question(1, nil), question(1, few), question(4, few), question(1, wide), question(4, wide)}
	set := crdt.NewSet[point]()
	registers := crdt.NewRegisterMap(points, points)
	m := &crdt.Minter{Actor: 1}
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

// ofApplication weigh what is sent to the methods of this package, as a silo does.
func ofApplication() (all []decodetest.Decoder) {
	nested := func(depth int) (b []byte) {
		b = wire.AppendUint(nil, 1, uint64(1))
		for range depth {
			b = wire.AppendBytes(wire.AppendBytes(nil, 1, b), 2, b)
		}
		return b
	}

	seeds := [][]byte{nested(1), nested(3), nested(12), {3 << 3, 2}, {3<<3 | 2, 1, 2}, wire.AppendBytes(nil, 4, nested(1))}
	for _, kind := range Grains() {
		if g := kind.Grain(); g != nil && !g.Sealed {
			for _, m := range g.Methods {
				if m != nil {
					all = append(all, decodetest.Decoder{Name: m.Info().Name, Seeds: seeds, Decode: func(b []byte) {
						_ = wire.WeighCall(kind, m.Info().Number, b, narrow)
					}})
				}
			}

			post := values.Append(wire.AppendBytes(wire.AppendUint(nil, 1, uint64(1)), 12, nested(2)), 13)
			all = append(all, decodetest.Decoder{Name: "a durable call", Seeds: [][]byte{post}, Decode: func(b []byte) {
				_ = wire.WeighCall(kind, wire.DeliverNumber-1, b, narrow)
			}})
		}
	}

	return all
}

func FuzzArguments(f *testing.F) {
	decodetest.Fuzz(f, slices.Concat(ofApplication(), ofQuestions(f), ofMethods()))
}

// The silo's end of sessions and a device's end of its lines call decoders of other packages. Each is fuzzed, or has a reason not to be.
func TestEachDecoderOfStrangersIsFuzzed(t *testing.T) {
	known := map[string]string{
		"device.DecodeMessage": "a device reads its silo's messages with it",
		"peering.DecodeTicket": "tickets come from silos, and have one size",
		"friend.DecodeRequest": "its package is internal, and has the target",
		"commit.DecodeHanded":  "it reads the ledger's answer",
		"commit.DecodeResults": "likewise",
		"inv.DecodeResult":     "it reads a grain's answer to a request by HTTP",
		"inv.DecodeError":      "likewise",
		"flow.DecodeBatch":     "it reads the silo's own output of a view",
		"hex.DecodeString":     "it is of the standard library",
		"wire.DecodeUint":      "it reads one number",
		"wire.DecodeOverQuota": "it is a part of a greeting, whose target is in package session",
		"wire.DecodeFailure":   "it is a type",
	}

	for _, d := range slices.Concat(ofDevices(), ofSessions(), ofClients()) {
		known[d.Name] = "fuzzed"
	}

	call := regexp.MustCompile(`\b[a-z]+\.Decode\w*`)
	found := 0
	for _, pattern := range []string{"gateway/*.go", "session/*.go", "edge/connections.go", "edge/internal/peer/*.go"} {
		files, err := filepath.Glob("../../../cluster/" + pattern)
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
