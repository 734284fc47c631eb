package contexts

import (
	"context"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

// placesOf has the places that each row of the table describes.
var placesOf = map[string][]Place{
	"method": {Method}, "one-way call": {OneWayCall}, "OnActivate": {OnActivate}, "OnDeactivate": {OnDeactivate}, "timer": {Timer},
	"observer": {Observer}, "reminder": {Reminder}, "durable call": {DurableCall}, "subscriber": {SubscribedMethod, Subscription},
	"saga step": {SagaStep, SagaCall}, "trigger": {Trigger, Invariant},
}

// check compares one sight of a scenario with the text of a cell.
type check func(t *testing.T, cell string, mode Mode, o Outcome, sight Sight)

// checks has the check of each column of the table.
var checks = map[string]check{
	"request values":            checkValues,
	"origin":                    checkOrigin,
	"claims":                    checkClaims,
	"CallKey":                   checkCallKey,
	"deadline and cancellation": checkDeadline,
	transactionColumn:           checkTransaction,
	"sees its cause":            checkCause,
}

const transactionColumn = "caller's transaction"

// readTable returns the cells of the manual's table, by row and by column.
func readTable(t *testing.T) map[string]map[string]string {
	page, err := os.ReadFile("../../../docs/rules.md")
	require.NoError(t, err)

	_, section, found := strings.Cut(string(page), "## What a context carries\n")
	require.True(t, found, "docs/rules.md lacks the section with the table")
	section, _, _ = strings.Cut(section, "\n#")

	var rows [][]string
	for line := range strings.Lines(strings.ReplaceAll(section, "`", "")) {
		if strings.HasPrefix(line, "| ") {
			rows = append(rows, strings.Split(strings.Trim(line, "| \n"), " | "))
		}
	}
	require.Len(t, rows, 1+len(placesOf))

	columns := rows[0][1:]
	table := map[string]map[string]string{}
	for _, row := range rows[1:] {
		require.Contains(t, placesOf, row[0])
		require.Len(t, row[1:], len(checks))

		table[row[0]] = map[string]string{}
		for i, column := range columns {
			require.Contains(t, checks, column)
			table[row[0]][column] = row[1+i]
		}
	}

	return table
}

func TestEachCellOfTheManualsTable(t *testing.T) {
	t.Parallel()

	for row, cells := range readTable(t) {
		for _, place := range placesOf[row] {
			t.Run(string(place), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) { checkRow(t, place, cells) })
			})
		}
	}
}

// checkRow runs scenarios until the code has run on the caller's silo and on another, in each mode in which it runs at all.
func checkRow(t *testing.T, place Place, cells map[string]string) {
	c := graintest.StartWith(t, graintest.Config{
		Silos: 3, Grains: Grains("EUR"), Lag: 200 * time.Millisecond,
		Authorize: func(context.Context, grains.Call) error { return nil },
		ClaimsOf:  func(string) grains.Claims { return grains.Claims{Name: "Alice"} },
	})
	device := online(t, c, "alice")

	for _, mode := range Modes {
		isRefused := cells[transactionColumn] == "refused" && (mode == Commits || mode == Aborts)
		runs := !isRefused && (mode != Aborts || cells[transactionColumn] != "after commit")
		wasLocal := map[bool]bool{}

		for round := 0; round == 0 || runs && len(wasLocal) < 2; round++ {
			require.Less(t, round, 20, "where %s, the code has run only on the caller's silo, or only on others", mode)

			for _, s := range runScenarios(t, device, place, mode) {
				o := s.Outcome()
				if isRefused {
					require.ErrorIs(t, o.Err, grains.ErrOneWayInBlock, s)
				} else if !o.wasCancelled(place) {
					require.NoError(t, o.Err, s)
				}
				require.Equal(t, runs, len(o.Sights) > 0, "%v: whether the code runs", s)

				for _, sight := range o.Sights {
					isLocal := sight.Silo == o.Caller.Silo
					wasLocal[isLocal] = true

					for column, cell := range cells {
						checks[column](t, cell, mode, o, sight)
						require.False(t, t.Failed(), "%v, on the caller's silo: %v. The column %q says %q", s, isLocal, column, cell)
					}

					inheritsWork := place == Method || place == OneWayCall
					require.Equal(t, inheritsWork, sight.Work.Crossing == o.Caller.Work.Crossing, "%v: whether it has the caller's crossing", s)
				}
			}
		}
	}
}

func TestAOneWayMethodGetsALaterDeadlineOfItsCaller(t *testing.T) {
	inCluster(t, func(t *testing.T, c *graintest.Cluster) {
		for range 12 {
			s := NewScenario(OneWayCall, Direct)
			s.Timeout = time.Hour

			// The caller's own context must allow that hour.
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Hour)
			require.NoError(t, GetCaller(c, s.ID).Begin(ctx))
			cancel()
			time.Sleep(5 * time.Second)

			o := s.Outcome()
			require.Len(t, o.Sights, 1)
			require.WithinDuration(t, o.Sights[0].At.Add(time.Hour), o.Sights[0].Deadline, time.Second)
			require.False(t, o.Sights[0].IsCancelled)
		}
	})
}

// wasCancelled reports whether the caller has waited for the code, and has cancelled that call.
func (o Outcome) wasCancelled(place Place) bool {
	return (place == Method || place == OnActivate) && o.Caller.Transaction.IsZero()
}

// runScenarios runs some equal scenarios to their end.
func runScenarios(t *testing.T, from grains.Caller, place Place, mode Mode) []*Scenario {
	var all []*Scenario
	var calls sync.WaitGroup

	for range 6 {
		s := NewScenario(place, mode)
		all = append(all, s)
		calls.Go(func() { assert.NoError(t, GetCaller(from, s.ID).Begin(Tenant.With(t.Context(), "acme")), s) })
	}
	calls.Wait()
	time.Sleep(8 * time.Second)

	return all
}

// checkInherited checks a cell that reports whether the code gets something from its caller.
func checkInherited(t *testing.T, cell, callers, own string) {
	switch cell {
	case "caller's":
		assert.Equal(t, callers, own)
	case "none":
		assert.Empty(t, own)
	default:
		t.Error("the test does not know this text")
	}
}

func checkValues(t *testing.T, cell string, _ Mode, _ Outcome, sight Sight) {
	checkInherited(t, cell, "acme", sight.Tenant)
}

func checkOrigin(t *testing.T, cell string, _ Mode, _ Outcome, sight Sight) {
	checkInherited(t, cell, "alice", sight.Origin.Principal)
	assert.Equal(t, cell != "none", sight.Origin.Session)
	assert.False(t, sight.Origin.Direct)
}

func checkClaims(t *testing.T, cell string, mode Mode, o Outcome, sight Sight) {
	assert.Equal(t, mode != Background, o.Caller.Claims.Name == "Alice")
	checkInherited(t, cell, o.Caller.Claims.Name, sight.Claims.Name)
}

func checkCallKey(t *testing.T, cell string, mode Mode, o Outcome, sight Sight) {
	assert.Equal(t, mode == Background, o.Caller.CallKey != "")

	if cell != "own" {
		checkInherited(t, cell, o.Caller.CallKey, sight.CallKey)
		return
	}

	assert.NotEmpty(t, sight.CallKey)
	assert.NotEqual(t, o.Caller.CallKey, sight.CallKey)
}

func checkDeadline(t *testing.T, cell string, mode Mode, o Outcome, sight Sight) {
	const tolerance = 2 * time.Second // the timeout of a trigger includes its wait for the replicas

	callerCancels := mode == Direct || mode == Background
	assert.Equal(t, cell == "caller's" && callerCancels, sight.IsCancelled)

	switch cell {
	case "caller's":
		assert.WithinDuration(t, o.Caller.Deadline, sight.Deadline, tolerance)
	case "none":
		assert.Zero(t, sight.Deadline)
	default:
		timeout, err := time.ParseDuration(strings.NewReplacer(" minutes", "m", " minute", "m", " seconds", "s").Replace(cell))
		assert.NoError(t, err)
		assert.WithinDuration(t, sight.At.Add(timeout), sight.Deadline, tolerance)
	}
}

// checkTransaction checks where and when the code has run. checkRow checks whether it runs.
func checkTransaction(t *testing.T, cell string, mode Mode, o Outcome, sight Sight) {
	assert.Contains(t, []string{"joins", "refused", "outside", "after commit"}, cell)
	if mode != Commits && mode != Aborts {
		return
	}

	assert.NotZero(t, o.Caller.Transaction)
	assert.Equal(t, cell == "joins", sight.Transaction == o.Caller.Transaction)

	switch cell {
	case "outside":
		assert.Zero(t, sight.Transaction)
	case "after commit":
		assert.False(t, sight.At.Before(o.Finished), "the code has run before the commit")
	}
}

// checkCause checks that reads wait for the causing transaction exactly where the table says so, and that they find its write.
func checkCause(t *testing.T, cell string, mode Mode, _ Outcome, sight Sight) {
	assert.Contains(t, []string{"yes", "caller's", "no"}, cell)
	assert.Equal(t, cell == "yes" || cell == "caller's" && mode == Background, sight.HasCause)

	if sight.HasCause && (mode == Background || mode == Commits) {
		assert.True(t, sight.SeesWrite, "the code has missed the write of its cause")
	}
}
