package main

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
)

var _ regionAdmin = (*cluster.Operator)(nil)

// linked is a fake admin that notes the orders for regions.
type linked struct {
	scripted
	orders []string
}

func (l *linked) note(order string) error {
	l.orders = append(l.orders, order)
	return nil
}

func (l *linked) RemoveRegion(_ context.Context, name string) error { return l.note("remove " + name) }
func (l *linked) RelinkRegion(_ context.Context, name string) error { return l.note("relink " + name) }
func (l *linked) DropGlobal(_ context.Context, name string) error   { return l.note("drop " + name) }

func TestOrdersForRegionsAskFirst(t *testing.T) {
	for _, c := range []struct {
		line, typed string
		code        int
		orders      []string
	}{
		{"remove-region us", "", exitUsage, nil},
		{"remove-region us", "no", exitUnhealthy, nil},
		{"remove-region us", "yes", exitHealthy, []string{"remove us"}},
		{"relink-region us", "", exitHealthy, []string{"relink us"}},
		{"drop-global tags", "", exitUsage, nil},
		{"drop-global tags --yes", "", exitHealthy, []string{"drop tags"}},
	} {
		var out bytes.Buffer
		to := new(linked)
		p := program{
			stdin: strings.NewReader(c.typed), stdout: &out, stderr: &out, interactive: c.typed != "", getenv: func(string) string { return "" },
			connectAsAdmin: func(context.Context, cluster.Config, string) (admin, error) { return to, nil },
		}
		require.Equal(t, c.code, p.run(t.Context(), strings.Fields(c.line+" --silos 127.0.0.1:1")), c.line)
		require.Equal(t, c.orders, to.orders, c.line)
	}
}

func TestStatusShowsTheLinks(t *testing.T) {
	r := healthy
	r.Region = &cluster.RegionReport{Name: "eu", LogBytes: 2e6, LogLimit: 1e9, Links: []cluster.LinkReport{
		{Region: "asia", State: "removed"}, {Region: "u\x1bs", State: "silent", Lag: 90.5, Behind: 2, Ahead: 7, ErasureDue: true},
		{Region: "za", State: "connecting", ErasureDue: true, ErasureUnknown: true},
	}}

	table := run(t, is(r), "status", "--silos", "127.0.0.1:1").stdout
	require.Contains(t, table, "region eu keeps 2.0 of at most 1000.0 MB")
	require.Regexp(t, `u\?s +│ silent +│ 1m30.5s │ 2 +│ 7 +│ due`, table)
	require.Regexp(t, `za +│ connecting .*│ unknown`, table)
	require.Contains(t, run(t, is(r), "status", "--json", "--silos", "127.0.0.1:1").stdout, `"lag_s": 90.5`)
}

func TestAnErasureSaysWhatItHasLeftInOtherRegions(t *testing.T) {
	var out bytes.Buffer
	printRegionErasure(&out, &cluster.RegionErasure{Global: true, Linked: []string{"asia", "us"}, Unconfirmed: []string{"asia"}, Removed: []string{"old"}})

	require.Equal(t, `The global variables are also erased in these regions: us.
These regions have not confirmed, and siloctl status shows when they have: asia.
Grains and variables that are not global were NOT touched in other regions. Erase those in each: asia, us.
Removed regions were not reached. Destroy their directories and backups: old.
`, out.String())
}
