package overlay

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// sampleOf returns a message in which all fields of its kind are set.
func sampleOf(k Kind) Message {
	m := Message{Kind: k, Force: k%2 == 1, Client: k%3 == 0}
	fields := kindFormats[k].fields
	span := Span{Sender{math.MaxUint64, 9}, 3, 5, 2}
	for f, set := range map[field]func(){
		withPeer:  func() { m.Peer = Peer{3, "c:1"} },
		withPeers: func() { m.Peers = []Peer{{4, ""}, {5, "e:1"}} },
		withHops:  func() { m.Hops = 2 },
		withAge:   func() { m.Age = time.Second },
		withPositions: func() {
			m.From = 1
			m.To = 4
		},
		withSpan:    func() { m.Span = span },
		withSpans:   func() { m.Spans = []Span{span, {Sender{2, 1}, 1, 1, 0}} },
		withPayload: func() { m.Payload = []byte("payload") },
	} {
		if fields&f != 0 {
			set()
		}
	}

	return m
}

func TestEachKindSurvivesTheWire(t *testing.T) {
	t.Parallel()
	for k := KindRequest; k < numKinds; k++ {
		m := sampleOf(k)
		m.Group = Group(k % 2 * 100)
		packet := Encode(7, m)
		incarnation, got, err := Decode(packet)
		require.NoError(t, err)
		require.Equal(t, machine.Incarnation(7), incarnation)
		require.Equal(t, []Message{m}, got)
		require.Equal(t, k, FirstKind(packet))

		for n := 2; n < len(packet); n++ {
			_, _, err := Decode(packet[:n])
			require.ErrorIs(t, err, ErrMalformed, "%v cut at %d", k, n)
		}
	}
}

func TestIdsAreSmall(t *testing.T) {
	t.Parallel()

	var spans []Span
	for node := range machine.NodeID(1000) {
		for n := range uint64(8) {
			spans = append(spans, Span{Sender{node + 1, 1}, n + 1, n + 1, 5})
		}
	}

	require.Less(t, len(Encode(1, Message{Kind: KindAnnounce, Spans: mergeSpans(spans)})), 5*1000+10)
}

// FuzzPacket gives any packet to a node of each membership that has a link to its sender.
func FuzzPacket(f *testing.F) {
	var all []Message
	for k := KindRequest; k < numKinds; k++ {
		f.Add(Encode(1, sampleOf(k)))
		all = append(all, sampleOf(k))
	}

	f.Add(Encode(1, all[KindHeartbeat:]...))
	f.Add(Encode(1, Message{Kind: KindHint, Span: Span{Sender{1, 1}, 1, maxNumber, 0}}, Message{Kind: KindGossip, Span: Span{Sender{1, 1}, 2, 2, 0}}))

	f.Fuzz(func(t *testing.T, packet []byte) {
		if incarnation, messages, err := Decode(packet); err == nil {
			_, again, err := Decode(Encode(incarnation, messages...))
			require.NoError(t, err)
			require.Equal(t, messages, again)
		}

		for membership := range Static + 1 {
			m, err := New(Peer{ID: 1}, 1, Config{Membership: membership, Monitor: &MonitorConfig{}}, rand.New(rand.NewPCG(1, 1)))
			require.NoError(t, err)

			inputs := []Input{
				Subscribe{1}, ReportTo{Peer{ID: 2}}, Broadcast{},
				Receive{Peer{ID: 2}, Encode(1, Message{Kind: KindAccept}, Message{Kind: KindAccept, Group: 1})},
				Receive{Peer{ID: 3}, Encode(1, Message{Kind: KindAccept})},
				Receive{Peer{ID: 2}, packet}, Tick{}, Receive{Peer{ID: 2}, packet}, Broadcast{},
			}

			for i, in := range append(inputs, slices.Repeat([]Input{Tick{}}, 12)...) {
				for _, e := range m.Step(time.Duration(i*i)*20*time.Millisecond, in, nil) {
					if sent, is := e.(Transmit); is {
						_, _, err := Decode(sent.Packet)
						require.NoError(t, err)
						require.NotContains(t, []machine.NodeID{0, 1}, sent.To.ID)
					}
				}
			}
		}
	})
}

func TestNumbersAgreeWithAMap(t *testing.T) {
	t.Parallel()

	random := rand.New(rand.NewPCG(1, 2))
	var set numberSet
	model := map[uint64]bool{}
	for _, i := range random.Perm(100) {
		set.add(uint64(i + 1))
		model[uint64(i+1)] = true
		first := 1 + random.Uint64N(100)
		var want, got []uint64
		for n := first; n <= first+20; n++ {
			require.Equal(t, model[n], set.has(n))
			if !model[n] {
				want = append(want, n)
			}
		}

		for _, gap := range set.gaps(numberRange{first, first + 20}) {
			for n := gap.first; n <= gap.last; n++ {
				got = append(got, n)
			}
		}

		require.Equal(t, want, got)
	}

	require.Equal(t, numberSet{{1, 100}}, set)
}

func TestANeighbourCannotFillMemory(t *testing.T) {
	t.Parallel()

	m, err := New(Peer{ID: 1}, 1, Config{Membership: ClientServer}, rand.New(rand.NewPCG(1, 1)))
	require.NoError(t, err)
	receive := func(from machine.NodeID, msg Message) { m.Step(0, Receive{Peer{ID: from}, Encode(1, msg)}, nil) }
	receive(2, Message{Kind: KindAccept})

	for i := range uint64(maxMissingRanges + 100) {
		receive(2, Message{Kind: KindHint, Span: Span{Sender{3, 1}, 2*i + 1, 2*i + 1, 0}})
		receive(2, Message{Kind: KindGossip, Span: Span{Sender{4, 1}, 2*i + 1, 2*i + 1, 0}})
		receive(2, Message{Kind: KindHint, Span: Span{Sender{5, machine.Incarnation(i)}, 1, 1, 0}})
	}

	require.Equal(t, maxMissingRanges, m.everybody.numMissing)
	require.Len(t, m.everybody.senderStates, maxSenders)
	require.Len(t, m.everybody.senderStates[Sender{4, 1}].seen, maxRanges)

	for i := range machine.NodeID(MaxLinks + 10) {
		receive(i+2, Message{Kind: KindRequest, Client: true})
	}

	require.Len(t, m.everybody.links, MaxLinks)
	for g := range Group(MaxGroups + 10) {
		receive(2, Message{Kind: KindRequest, Client: true, Group: g + 1})
	}

	require.Len(t, m.groups, 1+MaxGroups)
}

func TestWrongInputIsRefused(t *testing.T) {
	t.Parallel()

	for field, cfg := range map[string]Config{
		"Membership": {Membership: 9}, "Client": {Client: true}, "Active": {Active: 1}, "Passive": {Passive: -1},
		"Heartbeat": {Heartbeat: 5}, "Timeout": {Timeout: time.Second}, "Retain": {Retain: time.Second}, "RetainBytes": {RetainBytes: 1},
	} {
		var wrong *ConfigError
		require.ErrorAs(t, cfg.Check(), &wrong)
		require.Equal(t, field, wrong.Field)
	}

	var membership Membership
	require.NoError(t, membership.UnmarshalText([]byte("static")))
	require.Equal(t, Static, membership)
	require.ErrorContains(t, membership.UnmarshalText([]byte("ring")), "use one of hyparview, full-mesh")

	m, err := New(Peer{ID: 1}, 1, Config{}, rand.New(rand.NewPCG(1, 1)))
	require.NoError(t, err)

	node := Driver(func(in Input) error {
		for _, e := range m.Step(0, in, nil) {
			if refused, is := e.(Refused); is {
				return refused.Err
			}
		}

		return nil
	})
	require.ErrorIs(t, node.Join(Peer{}), ErrBadPeer)
	require.ErrorIs(t, node.Send(Peer{}, nil), ErrBadPeer)
	require.ErrorIs(t, node.Send(Peer{ID: 2}, make([]byte, MaxPayload+1)), ErrTooLarge)
	require.ErrorIs(t, node.Broadcast(Everybody, make([]byte, MaxPayload+1)), ErrTooLarge)

	for g := range Group(MaxGroups) {
		require.NoError(t, node.Subscribe(g+1))
	}

	require.ErrorIs(t, node.Subscribe(GroupNamed("one more")), ErrLimit)
}
