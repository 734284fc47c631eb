package world

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

func TestEachDrawHasItsCode(t *testing.T) {
	require.ElementsMatch(t, slices.Compact(slices.Clone(plan.Workloads)), slices.Collect(maps.Keys(workloads)))
	require.ElementsMatch(t, slices.Compact(slices.Clone(plan.Faults)), slices.Collect(maps.Keys(faultKinds)))

	for _, name := range slices.Concat(plan.Workloads, plan.Faults) {
		require.NotContains(t, plan.Settings, name, "a plan has one value per name")
	}
}

func TestTheTableOfGuaranteesNamesTheCheckers(t *testing.T) {
	namesIn := func(pattern, text string) (names []string) {
		for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
			names = append(names, match[1])
		}
		return slices.Compact(slices.Sorted(slices.Values(names)))
	}
	read := func(glob string) (all string) {
		sources, err := filepath.Glob(glob)
		require.NoError(t, err)
		for _, source := range sources {
			text, err := os.ReadFile(source)
			require.NoError(t, err)
			all += string(text)
		}
		return all
	}

	_, table, _ := strings.Cut(read("../../README.md"), "\n## Guarantees and their checkers")
	table, _, _ = strings.Cut(table, "\n## ")

	inCode := namesIn(`\.(?:fail|verify|eventually|everywhere|checkedBy|checkRead|await\w+)\("([a-z-]+)"`, read("*.go"))
	require.ElementsMatch(t, append(inCode, "termination"), namesIn(`\*\*([a-z-]+)\*\*`, table))
}

func ended(id, tick int64, how outcome) *operation {
	o := &operation{id: id}
	o.answer.Store(&answer{outcome: how, tick: tick})
	return o
}

func TestAReadMustShowTheLatestWrite(t *testing.T) {
	writes := []*operation{ended(1, 2, unknown), ended(3, 4, succeeded), ended(5, 8, succeeded), ended(6, 7, succeeded), ended(9, 10, failed)}
	for value, allowed := range map[int64]bool{0: false, 1: true, 3: false, 5: true, 6: true, 9: false, 99: false} {
		require.Equal(t, allowed, isLatest(writes, value, 11) == nil, "the value %d", value)
	}
	require.NoError(t, isLatest(writes, 3, 6), "the read began before the later writes had returned")
}

func TestTwoTransactionsMustNotBeMixed(t *testing.T) {
	f := &form{}
	f.saves.add(save{ended(1, 4, succeeded), []int{0, 1, 2}})
	f.saves.add(save{ended(2, 5, succeeded), []int{3, 2, 1}})

	for value, allowed := range map[formValue]bool{
		{}:           true,
		{1, 1, 1}:    true,
		{1, 1, 1, 2}: true,
		{1, 2, 2, 2}: true,
		{1, 1, 2, 2}: false,
		{1, 2, 1, 2}: false,
	} {
		require.Equal(t, allowed, f.checkUnmixed(value) == nil, "%v", value)
	}
}

func TestALoginIsComparedWithTheAccountsOfItsPerson(t *testing.T) {
	refusal := errors.New("refused")
	for name, c := range map[string]struct {
		erasedAt, began int64 // the second account's sign-in is at tick 20
		second          bool  // the login has that account's token
		principal       string
		err             error
		allowed         bool
	}{
		"the principal during its erasure":           {never, 15, false, "old", nil, true},
		"another principal for the same account":     {never, 15, false, "new", nil, false},
		"an old token after the erasure":             {10, 15, false, "old", nil, false},
		"the refusal of that token":                  {10, 15, false, "", refusal, true},
		"a new principal":                            {10, 25, true, "new", nil, true},
		"the erased principal":                       {10, 25, true, "old", nil, false},
		"the old principal before its erasure":       {30, 25, true, "old", nil, true},
		"the refusal of a sign-in after the erasure": {10, 25, true, "", refusal, false},
		"the refusal of a sign-in during it":         {30, 25, true, "", refusal, true},
		"no answer":                                  {10, 25, true, "", grains.ErrNotExecuted, true},
	} {
		p := &person{}
		a := &account{principal: "old", erasingAt: 5, erasedAt: c.erasedAt}
		p.accounts.add(a)

		if c.second {
			a = &account{signedInAt: 20, erasingAt: never, erasedAt: never}
			p.accounts.add(a)
		}

		require.Equal(t, c.allowed, p.judge(a, c.began, c.principal, c.err) == nil, name)
	}
}

func TestACollectionIsComparedWithItsWrites(t *testing.T) {
	w := &world{}
	c := &collection{w: w}
	for i, how := range []outcome{succeeded, failed, unknown, succeeded} {
		c.elements.add(&element{added: ended(int64(i+1), 10, how), level: variable.One})
	}
	c.elements.all()[3].removed.Store(ended(11, 12, succeeded))
	all := w.acknowledgedBefore(never)
	require.NoError(t, c.compare([]int64{1}, all))
	require.NoError(t, c.compare([]int64{1, 3}, all))
	for _, wrong := range [][]int64{nil, {1, 1}, {1, 2}, {1, 4}, {1, 99}} {
		require.Error(t, c.compare(wrong, all), "%v", wrong)
	}

	w.diskLostAt.Store(20)
	require.NoError(t, c.compare(nil, all), "a write at One may go with a disk")

	c.elements.all()[0].added.survived.Store(true)
	require.Error(t, c.compare(nil, all), "another silo has shown it since")
	c.elements.all()[0].added.survived.Store(false)

	c.elements.all()[0].level = variable.Majority
	require.Error(t, c.compare(nil, all))
}

func TestEachTickMustBeDeliveredOrCountedAsMissed(t *testing.T) {
	r := &recurring{set: ended(1, 2, succeeded)}
	tick := func(number, missed int64) app.Delivery {
		due := r.set.answer.Load().at.Add(time.Duration(number) * tickPeriod)
		return app.Delivery{Tick: grains.Tick{Due: due, Missed: missed}, Began: due}
	}

	require.NoError(t, r.checkNoneIsLost([]app.Delivery{tick(1, 0), tick(2, 0), tick(5, 2)}))
	require.NoError(t, r.checkNoneIsLost([]app.Delivery{tick(1, 0), tick(3, 0), tick(4, 2)}), "a successor may count a delivered tick")
	require.Error(t, r.checkNoneIsLost([]app.Delivery{tick(2, 0)}))
	require.Error(t, r.checkNoneIsLost([]app.Delivery{tick(1, 0), tick(4, 1)}))

	leaseLost := func(_, _ time.Time) bool { return true }
	leaseKept := func(_, _ time.Time) bool { return false }
	require.NoError(t, r.checkNoneIsRepeated([]app.Delivery{tick(1, 0), tick(2, 0)}, leaseKept))
	require.Error(t, r.checkNoneIsRepeated([]app.Delivery{tick(1, 0), tick(1, 0)}, leaseKept))
	require.NoError(t, r.checkNoneIsRepeated([]app.Delivery{tick(1, 0), tick(1, 0)}, leaseLost))
}

func TestEventsMustFirstArriveInOrder(t *testing.T) {
	published := []*operation{ended(1, 2, succeeded), ended(3, 4, unknown), ended(5, 6, succeeded)}

	require.NoError(t, checkOrder(published, []int64{1, 99, 5, 3}))
	require.Error(t, checkOrder(published, []int64{5, 1}))
}

func TestAStalledDiskDelaysOnlyTheCallsAtItsSilo(t *testing.T) {
	now := time.Now()
	stalls := []stall{{addr: "a0:7000", from: now, until: now.Add(8 * time.Second)}}

	require.Equal(t, 6*time.Second, stalledWithin(stalls, "a0:7000", now.Add(2*time.Second)))
	require.Zero(t, stalledWithin(stalls, "a0:7000", now.Add(9*time.Second)))
	require.Zero(t, stalledWithin(stalls, "a1:7000", now))
	require.Zero(t, stalledWithin(stalls, "a-client", now))
}
