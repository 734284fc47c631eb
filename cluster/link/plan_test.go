package link

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

var planned = commit.Attempt{ID: commit.ID{Client: 1, Seq: 2}, N: 3}

func planOf(grains int) PlanRequest {
	r := PlanRequest{By: commit.Holder{Attempt: planned, Timestamp: commit.Timestamp{Time: -4, Client: 5, Seq: 6}}}
	for i := range grains {
		r.Steps = append(r.Steps, commit.Step{Grain: wire.NewID("k", fmt.Sprintf("%0*d", i%100, i)), Calls: i + 1})
	}
	return r
}

func TestPlansTravel(t *testing.T) {
	t.Parallel()
	for _, r := range []PlanRequest{{}, planOf(1), planOf(wire.MaxPlan + 1)} {
		got, err := DecodePlanRequest(appendUint(r.Append(nil), 99, 1)) // a later build may add fields
		require.NoError(t, err)
		require.Equal(t, r, got)
	}

	for _, r := range []PlanReply{{}, {Late: true, After: math.MaxInt64}, {After: -1}} {
		got, err := DecodePlanReply(appendUint(r.Append(nil), 99, 1))
		require.NoError(t, err)
		require.Equal(t, r, got)
	}
}

func TestBadPlansAreRefused(t *testing.T) {
	t.Parallel()

	twice := planOf(3)
	whole := planOf(2).Append(nil)
	twice.Steps[2].Grain = twice.Steps[0].Grain

	for text, b := range map[string][]byte{
		"a plan has more than":       planOf(wire.MaxPlan + 2).Append(nil),
		"twice":                      twice.Append(nil),
		"is not a valid count":       PlanRequest{Steps: []commit.Step{{Grain: target, Calls: -1}}}.Append(nil),
		"does not fit into its type": appendBytes(nil, 1, appendUint(nil, 3, 1<<32)),
	} {
		_, err := DecodePlanRequest(b)
		require.ErrorContains(t, err, text)
	}

	for _, b := range [][]byte{whole[:len(whole)-1], appendUint(nil, 1, 1), appendText(nil, 2, "x"), appendUint(nil, 5, 1)} {
		_, err := DecodePlanRequest(b)
		require.Error(t, err, "%x", b)
	}

	for _, b := range [][]byte{{1 << 3}, appendText(nil, 1, "x"), appendText(nil, 2, "x")} {
		_, err := DecodePlanReply(b)
		require.Error(t, err, "%x", b)
	}
}

func TestARecordSaysThatItsLockWasPassed(t *testing.T) {
	t.Parallel()

	by := commit.Participant{Node: "a:1", Grain: target, Activation: 1}
	records := []commit.Record{{Participant: by, Revision: 1, Passed: true}, {Participant: by, Revision: 2}}
	got, err := DecodeCallReply((&CallReply{Status: StatusOK, Record: records}).Append(nil))
	require.NoError(t, err)
	require.Equal(t, records, got.Record)

	_, err = DecodeCallReply(appendBytes(nil, 6, appendText(nil, 8, "x")))
	require.Error(t, err)
}

func TestTheLeastSlackTravelsAndIsBounded(t *testing.T) {
	t.Parallel()

	const ms = time.Millisecond
	for _, c := range []struct{ first, second, want time.Duration }{{3 * ms, 2 * ms, 2 * ms}, {0, ms, 0}, {time.Hour, time.Hour, MaxSlack}} {
		r := &LeaderRequest{Op: OpProposeAll, Proposals: []Proposed{{Entry: []byte{1}, Slack: c.first}, {Entry: []byte{2}, Locked: true, Slack: c.second}}}
		got, err := DecodeLeaderRequest(r.Append(nil))
		require.NoError(t, err)
		require.Equal(t, []Proposed{{Entry: []byte{1}, Slack: c.want}, {Entry: []byte{2}, Locked: true, Slack: c.want}}, got.Proposals)
	}

	for _, slack := range []uint64{uint64(time.Hour), math.MaxUint64} {
		got, err := DecodeLeaderRequest(appendBytes(appendUint(nil, 11, slack), 9, []byte{1}))
		require.NoError(t, err)
		require.Equal(t, MaxSlack, got.Proposals[0].Slack)
	}

	_, err := DecodeLeaderRequest(appendText(nil, 11, "x"))
	require.Error(t, err)
}

func TestAForgoneAttemptTravels(t *testing.T) {
	t.Parallel()

	r := &LeaderRequest{Op: OpForgo, Forgone: planned}
	whole := r.Append(nil)
	got, err := DecodeLeaderRequest(whole)
	require.NoError(t, err)
	require.Equal(t, r, got)

	for _, b := range [][]byte{whole[:len(whole)-1], appendUint(nil, 12, 1), appendBytes(nil, 12, appendUint(nil, 3, 1<<32))} {
		_, err := DecodeLeaderRequest(b)
		require.Error(t, err, "%x", b)
	}
}
