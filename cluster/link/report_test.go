package link

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
)

var report = &Report{
	Silo: "a", Cluster: "c", Version: "v1.2.3", View: 7, Slots: 4096, Leader: "b",
	Leads: true, Term: 3, Applied: 99, Ledger: "b", LeadsLedger: true, LedgerTerm: 4,
	Members: []ReportMember{
		{
			ID:          "a",
			Addr:        "a:1",
			Incarnation: 1 << 60,
			State:       "up",
			Slots:       4096,
			Moving:      3,
			Since:       6,
			Labels:      []view.Pair{{Name: "zone", Value: "x"}, {}},
			Log:         Voter,
		},
		{ID: "b", Addr: "b:1", State: "down", Log: NonVoter},
	},
	Suspects: []ReportSuspect{{ID: "b", Votes: 2, Silent: 3 * time.Second, Condemned: true}, {}},
	Kinds:    []KindCount{{"bank.Account", 12}, {"x", 0}},
	Flow: &ReportFlow{
		Variables: []KindCount{{"favorites", 3}}, Operators: []KindCount{{"likes", 1}}, Declared: 4, Omitted: 2,
		Stations: []ReportStation{
			{Site: ReportSite{"likes", 1, 2, true}, Kind: "map", Ready: true, Counted: true, Elements: 1 << 40, Failed: true, Failure: "why"},
			{},
		},
		Links: []ReportLink{
			{ID: 1 << 63, From: ReportSite{Node: "a"}, To: ReportSite{Node: "b"}, Silo: "a:1", Elements: 7, Delay: 8, Queued: true, Behind: 9, Cut: true},
			{},
		},
	},
	ReportFigures: ReportFigures{Now: 1 << 60, DiskFree: 1 << 40, DiskUsed: 5, Turns: []ReportTurn{
		{Kind: "bank.Account", Key: "alice", Method: "Deposit", For: time.Minute}, {Kind: "x", KeyHidden: true},
	}},
}

func TestReportsTravel(t *testing.T) {
	t.Parallel()

	got, err := DecodeReport(report.Append(nil))
	require.NoError(t, err)
	require.Equal(t, report, got)

	for _, r := range []ReportRequest{{}, {Grains: true}, {Flow: true}} {
		got, err := DecodeReportRequest(r.Append(nil))
		require.NoError(t, err)
		require.Equal(t, r, got)
	}
}

func TestAGraphIsTrimmedToFit(t *testing.T) {
	t.Parallel()
	for limit, stations := range map[int]int{-1: 0, 500: 100, 2000: 100} {
		r := ReportFlow{Stations: make([]ReportStation, 100), Links: make([]ReportLink, 100)}
		r.Trim(limit)
		require.Len(t, r.Stations, stations)
		require.Equal(t, 200, len(r.Stations)+len(r.Links)+r.Omitted)
		require.Equal(t, limit == 2000, r.Omitted == 0)
		require.LessOrEqual(t, len(r.append(nil)), max(limit, 3))
	}
}

func FuzzReport(f *testing.F) {
	f.Add(report.Append(nil))
	f.Add(ReportRequest{Grains: true}.Append(nil))

	f.Fuzz(func(t *testing.T, b []byte) {
		_, _ = DecodeReportRequest(b)
		r, err := DecodeReport(b)
		if err != nil {
			return
		}

		again, err := DecodeReport(r.Append(nil))
		require.NoError(t, err)
		require.Equal(t, r, again)
	})
}
